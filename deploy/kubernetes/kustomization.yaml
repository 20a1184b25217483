# A coordinator with its generation and evaluation workers. ../README.md has the deployment commands.
#
# Put your own settings in an overlay: a kustomization.yaml that lists this directory under `resources`.

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: roundhouse

resources:
  - namespace.yaml
  - network.yaml
  - coordinator.yaml
  - generation.yaml
  - evaluation.yaml
  - seccomp.yaml

labels:
  - pairs: {app.kubernetes.io/name: roundhouse}
    includeTemplates: true

# No host has a name in `.invalid`, so nothing is pulled until an overlay names your registry.
images:
  - {name: registry.invalid/roundhouse/coordinator, newTag: latest}
  - {name: registry.invalid/roundhouse/worker-gen, newTag: latest}
  - {name: registry.invalid/roundhouse/worker-eval, newTag: latest}
