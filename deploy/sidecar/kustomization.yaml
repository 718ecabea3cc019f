# A node beside an application, in its pod. See deploy/sidecar/README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [deployment.yaml]
images:
  - {name: aquifer, newName: registry.example.com/aquifer, newTag: "1"}
  - {name: my-app, newName: registry.example.com/my-app, newTag: "1"}
# The generated name has a hash of the file, so a change to the file replaces the pods.
configMapGenerator:
  - {name: aquifer-sidecar, files: [routes.yaml]}
