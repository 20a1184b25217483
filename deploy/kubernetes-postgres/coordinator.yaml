# Two coordinators, which start once the secrets `store` and `coordinator-keys` exist. Their volumes hold the run
# directories and a cache. The first one starts alone, so the first access files are always on its volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordinator
spec:
  replicas: 2
  # A rolling update would wait forever for the standby to become ready.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      annotations: {kubectl.kubernetes.io/default-container: coordinator}
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/component: coordinator}
      initContainers:
        # Both coordinators need the same certificate authority in their data directories.
        - name: keys
          image: registry.invalid/roundhouse/coordinator
          command: [sh, -c, "umask 077 && mkdir -p $0 && install -m 600 /run/keys/ca.pem /run/keys/ca.key $0"]
          args: [/data/coordinator/security]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: keys, mountPath: /run/keys, readOnly: true}
      containers:
        - name: coordinator
          env:
            - name: ROUNDHOUSE_STORE
              valueFrom:
                secretKeyRef: {name: store, key: url}
            - {name: ROUNDHOUSE_STORE_PASSWORD_FILE, value: /run/store/password}
            # Commands in this container reach the active coordinator, even if this one is the standby.
            - {name: ROUNDHOUSE_COORDINATOR, value: "https://$(COORDINATOR_SERVICE_HOST):7717"}
          # A standby may wait for any length of time.
          startupProbe: null
          # A probe of the port alone would not do, because a frozen coordinator still accepts connections.
          readinessProbe:
            exec: null
            httpGet: {path: /health, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 2
          volumeMounts:
            - {name: store, mountPath: /run/store, readOnly: true}
      volumes:
        - name: store
          secret: {secretName: store, defaultMode: 0400}
        - name: keys
          secret: {secretName: coordinator-keys, defaultMode: 0400}
