apiVersion: apps/v1
kind: Deployment
metadata:
  name: my-app
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: my-app}
  template:
    metadata:
      labels: {app.kubernetes.io/name: my-app}
    spec:
      # Beside a Service named aquifer, service links would set variables that look like misspelled settings.
      enableServiceLinks: false
      # The application stops first. What remains of this time must exceed AQUIFER_SHUTDOWN_TIMEOUT_SECONDS.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: my-app
          image: my-app
          env:
            - {name: OPENAI_BASE_URL, value: "http://127.0.0.1:8090/via/openai/v1"}
            - {name: OPENAI_API_KEY, valueFrom: {secretKeyRef: {name: openai, key: api-key}}}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      initContainers:
        - name: aquifer
          image: aquifer
          # This makes the container a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
          env:
            - {name: CONFIG_PATH, value: /etc/aquifer/routes.yaml}
            # Only this pod reaches the node, so it needs no tokens. Port 8080 stays free for the application.
            - {name: AQUIFER_LISTEN, value: "127.0.0.1:8090"}
            - {name: AQUIFER_SERVER, value: "http://127.0.0.1:8090"} # for the probes and other commands
          # The kubelet sends an HTTP probe to the pod's address, where the node does not listen.
          startupProbe:
            exec: {command: [/usr/bin/aquifer, health, --ready]}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe:
            exec: {command: [/usr/bin/aquifer, health]}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: aquifer-data, mountPath: /data}
            - {name: aquifer-config, mountPath: /etc/aquifer, readOnly: true}
      volumes:
        # The store survives a restart of the container, but not the pod. Jobs that must outlive the pod need replication.
        - {name: aquifer-data, emptyDir: {}}
        - {name: aquifer-config, configMap: {name: aquifer-sidecar}}
