# Coordinators can look up names, and reach PostgreSQL at any address and each other.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: store
  labels: {app.kubernetes.io/name: roundhouse}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/component: coordinator}
  policyTypes: [Egress]
  egress:
    - ports:
        - {protocol: UDP, port: 53}
        - {protocol: TCP, port: 53}
        - {protocol: TCP, port: 5432}
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/component: coordinator}
      ports:
        - {protocol: TCP, port: 7717}
