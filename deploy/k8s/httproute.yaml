# Publishes the routes for applications through Envoy Gateway. Set your Gateway and host name before you apply it.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: aquifer
  namespace: aquifer
spec:
  parentRefs:
    - {name: eg, namespace: default}
  hostnames: [aquifer.example.com]
  rules:
    - matches:
        - path: {type: PathPrefix, value: /jobs}
        - path: {type: PathPrefix, value: /via}
        - path: {type: Exact, value: /proxy}
        - path: {type: PathPrefix, value: /results}
        - path: {type: Exact, value: /websocket}
      backendRefs:
        - {name: aquifer, port: 8080}
      # Envoy's default of 15 s would cut event streams and requests that wait in the queue.
      timeouts: {request: 0s}
---
# Each waiting request, event stream and WebSocket holds a connection to a node. By default, Envoy allows 1,024 for a backend and
# responds to the rest with 503, however much room the nodes have.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: BackendTrafficPolicy
metadata:
  name: aquifer
  namespace: aquifer
spec:
  targetRefs:
    - {group: gateway.networking.k8s.io, kind: HTTPRoute, name: aquifer}
  circuitBreaker: {maxConnections: 100000, maxPendingRequests: 100000, maxParallelRequests: 100000}
