# A web application behind three nodes. Set the nodes' image in ../../k8s. See deploy/site/README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: site
resources: [../../k8s, service.yaml, app.yaml]
images:
  - {name: my-app, newName: registry.example.com/my-app, newTag: "1"}
configMapGenerator:
  - {name: aquifer, behavior: replace, files: [targets.yaml]}
patches:
  - {path: nodes.yaml, target: {kind: StatefulSet}}
