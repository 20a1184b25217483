apiVersion: v1
kind: Service
metadata:
  name: coordinator
spec:
  selector: {app.kubernetes.io/component: coordinator}
  # Keeps the coordinator reachable for workers and `coordinator status` while a full disk makes it unhealthy.
  publishNotReadyAddresses: true
  ports:
    - {name: coordinator, port: 7717, targetPort: 7717}
---
# Kubernetes restarts the coordinator with the same volume, and runs continue. ../kubernetes-postgres adds a standby.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordinator
spec:
  replicas: 1
  serviceName: coordinator
  selector:
    matchLabels: {app.kubernetes.io/component: coordinator}
  template:
    metadata:
      labels: {app.kubernetes.io/component: coordinator}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9717"}
    spec:
      automountServiceAccountToken: false
      # Provides COORDINATOR_SERVICE_HOST.
      enableServiceLinks: true
      # The coordinator saves its state within 5 seconds.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        # Assigns the new volume to this group once. `Always` would make the private keys readable by the group.
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: coordinator
          image: registry.invalid/roundhouse/coordinator
          # `coordinator submit --wait` writes its summary here.
          workingDir: /data
          # Workers use the first name, the service's IP address, which is stable and needs no DNS.
          args: [start, --listen, "0.0.0.0:7717", --tls-name, "$(COORDINATOR_SERVICE_HOST),coordinator"]
          env:
            - {name: ROUNDHOUSE_OUTPUT_DIR, value: /data/baseline_outputs}
            - {name: ROUNDHOUSE_METRICS, value: "0.0.0.0:9717"}
            # For `coordinator health` and other commands in this container.
            - {name: ROUNDHOUSE_COORDINATOR, value: "https://127.0.0.1:7717"}
            - {name: ROUNDHOUSE_ACCESS, value: /data/coordinator/security/access/admin.access}
          ports:
            - {name: coordinator, containerPort: 7717}
            - {name: metrics, containerPort: 9717}
          # Loading a large state may take minutes. There is no liveness probe, because a restart does not fix a full
          # disk.
          startupProbe: &health
            exec: {command: [coordinator, health]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          readinessProbe:
            <<: *health
            periodSeconds: 10
            failureThreshold: 3
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
