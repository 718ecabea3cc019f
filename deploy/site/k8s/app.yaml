# An example application. Your own needs the headless Service, a readiness probe and the preStop hook.
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: app}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: app}
  template:
    metadata:
      labels: {app.kubernetes.io/name: app}
    spec:
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: my-app
          readinessProbe:
            tcpSocket: {port: 3000}
            periodSeconds: 2
          # The nodes find the pods through DNS, which a cluster may cache for 30 s. An old pod serves until they have found the new ones.
          lifecycle:
            preStop:
              sleep: {seconds: 40}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
