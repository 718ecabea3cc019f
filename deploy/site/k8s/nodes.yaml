# What a site changes in the nodes' StatefulSet.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: aquifer
spec:
  # Web requests need no disk, so a pod can start on any machine.
  volumeClaimTemplates: []
  template:
    spec:
      containers:
        - name: aquifer
          ports:
            - {name: site, containerPort: 8088}
          env:
            - {name: AQUIFER_ACCESS_LOG, value: "true"}
          readinessProbe:
            httpGet: {path: "/ready?for=sites"}
      volumes:
        - {name: data, emptyDir: {}}
