# Two nodes behind Canalis. See docs/operate/control-plane.md.
#
#   CANALIS_IMAGE=your-build-of-canalis docker compose -f deploy/canalis/compose.yaml up
#
# The nodes' settings are tested against a test double of Canalis only. The secret in this file is public: do not use it in production.

x-image: &image
  image: ${AQUIFER_IMAGE:-aquifer}
  build: {context: ../.., dockerfile: deploy/Dockerfile}

x-node: &node
  <<: *image
  depends_on: [valkey, canalis] # so that both outlive the nodes, which deregister at shutdown
  healthcheck: {test: [CMD, /usr/bin/aquifer, health, --ready], interval: 5s, timeout: 6s}
  stop_grace_period: 320s # calls in flight get five minutes

x-settings: &settings
  CONFIG_PATH: /etc/aquifer/targets.yaml
  AQUIFER_REGISTRY_URL: http://canalis:8080/register
  AQUIFER_INBOUND_RPS_ENABLED: "true" # Canalis sends its backlog at the rate in X-Aqueduct-Rps, and otherwise at 2 a second
  AQUIFER_CLUSTER_ENABLED: "true"
  AQUIFER_CLUSTER_PROVIDER: valkey
  AQUIFER_VALKEY_URL: valkey://valkey:6379
  AQUIFER_PEER_SECRET: ${AQUIFER_PEER_SECRET:-example secret of this fleet}

services:
  canalis:
    image: ${CANALIS_IMAGE:?set CANALIS_IMAGE to an image of Canalis}
    depends_on: [valkey]
    environment: {CANALIS_VALKEY_URL: "redis://valkey:6379"}
    ports: ["127.0.0.1:${CANALIS_PORT:-8080}:8080"]

  valkey:
    image: ${VALKEY_IMAGE:-valkey/valkey:8-alpine}
    entrypoint: [valkey-server, --save, "", --protected-mode, "no"]
    user: "65532:65532"

  node-1:
    <<: *node
    environment: {<<: *settings, AQUIFER_CLUSTER_SELF_ID: node-1, AQUIFER_CLUSTER_SELF_ADDR: "http://node-1:8080"}
    ports: ["127.0.0.1:${PORT_1:-8081}:8080"]
    volumes: ["node-1:/data", &targets "../targets.yaml:/etc/aquifer/targets.yaml:ro"]
  node-2:
    <<: *node
    environment: {<<: *settings, AQUIFER_CLUSTER_SELF_ID: node-2, AQUIFER_CLUSTER_SELF_ADDR: "http://node-2:8080"}
    ports: ["127.0.0.1:${PORT_2:-8082}:8080"]
    volumes: ["node-2:/data", *targets]

  target:
    <<: *image
    command: [sink, --delay, 50ms]
    healthcheck: {disable: true}
    tmpfs: [/data]

volumes:
  node-1:
  node-2:
