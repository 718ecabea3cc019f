# A three-node cluster. See deploy/k8s/README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: aquifer
resources: [statefulset.yaml, services.yaml, disruption-budget.yaml]
images:
  - {name: aquifer, newName: registry.example.com/aquifer, newTag: "1"}
# The generated name has a hash of the file, so a change to the file restarts the nodes one at a time.
configMapGenerator:
  - {name: aquifer, files: [targets.yaml]}
