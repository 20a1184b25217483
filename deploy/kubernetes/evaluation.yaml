# Workers that run programs in sandboxes. They start once the secret `worker-access` exists and their node has the
# system-call filter of seccomp.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: evaluation
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/component: evaluation}
  template:
    metadata:
      labels: {app.kubernetes.io/component: evaluation}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9717"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # On SIGTERM a worker finishes its jobs and exits. After this time it is killed, and other workers repeat its jobs.
      terminationGracePeriodSeconds: 300
      # Makes Kubernetes's pause process PID 1 of the pod, so that it reaps the processes that a sandbox leaves behind.
      shareProcessNamespace: true
      # A user namespace for the pod, without which Kubernetes refuses `procMount: Unmasked`.
      hostUsers: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      # One worker per node is enough, because a worker uses all the cores that it is given.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/component: evaluation}
      containers:
        - name: worker
          image: registry.invalid/roundhouse/worker-eval
          args: [join, --role, eval]
          env:
            - {name: ROUNDHOUSE_ACCESS, value: /run/access/worker.access}
            - {name: ROUNDHOUSE_METRICS, value: "0.0.0.0:9717"}
            # Shorter than `terminationGracePeriodSeconds`, so that the worker has time to return its jobs.
            - {name: ROUNDHOUSE_STOP_TIMEOUT, value: 290s}
          ports:
            - {name: metrics, containerPort: 9717}
          # No liveness probe: a worker keeps working while the coordinator is unreachable.
          readinessProbe:
            exec: {command: [worker, health]}
            periodSeconds: 10
            timeoutSeconds: 5
          # The worker runs one program per core, and fewer if their memory would exceed this limit. It needs three times
          # the limit of a program, which is 4 GiB in some benchmarks. Setting requests equal to limits keeps other pods from
          # slowing the programs down.
          resources:
            requests: {cpu: "4", memory: 12Gi}
            limits: {cpu: "4", memory: 12Gi}
          # The sandbox needs these settings; ../README.md explains why.
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: Localhost, localhostProfile: roundhouse/seccomp-worker.json}
            appArmorProfile: {type: Unconfined}
            procMount: Unmasked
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
  name: evaluation
spec:
  maxUnavailable: 1
  # No worker is ready while the coordinator is unreachable. This setting lets nodes be drained anyway.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/component: evaluation}
