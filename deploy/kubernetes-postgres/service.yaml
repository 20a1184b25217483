# A standby is never ready, so the service leads only to the active coordinator.
apiVersion: v1
kind: Service
metadata:
  name: coordinator
spec:
  publishNotReadyAddresses: false
