apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: aquifer
spec:
  replicas: 3
  serviceName: aquifer-peers
  # The nodes start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: aquifer}
  template:
    metadata:
      labels: {app.kubernetes.io/name: aquifer}
    spec:
      # Service links would set AQUIFER_PORT and other variables that look like misspelled settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Must exceed the preStop sleep plus the 315 s that a shutdown may take with calls in flight.
      terminationGracePeriodSeconds: 330
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: aquifer}
      containers:
        - name: aquifer
          image: aquifer
          ports:
            - {name: http, containerPort: 8080}
            - {name: gossip-tcp, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          envFrom:
            - secretRef: {name: aquifer}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: CONFIG_PATH, value: /etc/aquifer/targets.yaml}
            - {name: AQUIFER_CLUSTER_ENABLED, value: "true"}
            - {name: AQUIFER_CLUSTER_PROVIDER, value: gossip}
            - {name: AQUIFER_CLUSTER_JOIN, value: aquifer-peers}
            # The pod's name stays with its volume, as a node ID must.
            - {name: AQUIFER_CLUSTER_SELF_ID, value: $(POD_NAME)}
            - {name: AQUIFER_CLUSTER_SELF_ADDR, value: "http://$(POD_IP):8080"}
            - {name: AQUIFER_SHUTDOWN_KEEP_BACKLOG, value: "true"}
            # To let jobs outlive a lost volume, add AQUIFER_VALKEY_URL and AQUIFER_REPLICATION_KEYS to the secret, and uncomment:
            # - {name: AQUIFER_REPLICATION, value: valkey}
          # Recovery of a large store may take minutes on a slow volume.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # The node keeps accepting jobs until proxies have seen that the pod is terminating.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/aquifer, readOnly: true}
      volumes:
        - {name: config, configMap: {name: aquifer}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
