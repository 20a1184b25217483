# The cluster of ../kubernetes with its state in your PostgreSQL, and with a standby. ../README.md has the commands.
#
# Put your own settings in an overlay: a kustomization.yaml that lists this directory under `resources`.

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: roundhouse

resources:
  - ../kubernetes
  - network.yaml

patches:
  - path: service.yaml
  - path: coordinator.yaml
