# Point your Ingress or HTTPRoute here. Every path belongs to the application, and none to the nodes' API.
apiVersion: v1
kind: Service
metadata:
  name: site
spec:
  selector: {app.kubernetes.io/name: aquifer}
  ports:
    - {name: http, port: 80, targetPort: site}
