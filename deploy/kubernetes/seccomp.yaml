# Copies the evaluation workers' system-call filter to the directory on every node where Kubernetes looks for it. The
# pods start once the config map `seccomp` has been created from ../seccomp-worker.json.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: seccomp
spec:
  selector:
    matchLabels: {app.kubernetes.io/component: seccomp}
  template:
    metadata:
      labels: {app.kubernetes.io/component: seccomp}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      nodeSelector: {kubernetes.io/os: linux}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: copy
          image: registry.invalid/roundhouse/coordinator
          command: [install, -m, "644", /profile/seccomp-worker.json, /node/]
          resources: &small
            requests: {cpu: 10m, memory: 16Mi}
          # The node's root user owns the directory, and needs no capability to write to it.
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: profile, mountPath: /profile, readOnly: true}
            - {name: node, mountPath: /node}
      # This container only keeps the pod running, so that new nodes get a pod too.
      containers:
        - name: wait
          image: registry.invalid/roundhouse/coordinator
          command: [sleep, infinity]
          resources: *small
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: profile
          configMap: {name: seccomp}
        - name: node
          hostPath: {path: /var/lib/kubelet/seccomp/roundhouse, type: DirectoryOrCreate}
