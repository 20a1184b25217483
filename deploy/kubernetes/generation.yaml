# Workers that call models. They start once the secrets `worker-access` and `model` exist.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: generation
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/component: generation}
  template:
    metadata:
      labels: {app.kubernetes.io/component: generation}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9717"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # On SIGTERM a worker waits up to an hour for its calls, and returns its jobs. After this time it is killed.
      terminationGracePeriodSeconds: 3610
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: registry.invalid/roundhouse/worker-gen
          args: [join, --role, gen, --slots, "8"]
          env:
            - {name: ROUNDHOUSE_ACCESS, value: /run/access/worker.access}
            - {name: ROUNDHOUSE_METRICS, value: "0.0.0.0:9717"}
          # OPENAI_API_KEY, OPENAI_BASE_URL, or the same for DEEPSEEK or ANTHROPIC.
          envFrom:
            - secretRef: {name: model}
          ports:
            - {name: metrics, containerPort: 9717}
          # No liveness probe: a worker keeps working while the coordinator is unreachable.
          readinessProbe:
            exec: {command: [worker, health]}
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: access, mountPath: /run/access, readOnly: true}
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: access
          secret: {secretName: worker-access, defaultMode: 0400}
        - {name: data, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: generation
spec:
  maxUnavailable: 1
  # No worker is ready while the coordinator is unreachable. This setting lets nodes be drained anyway.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/component: generation}
