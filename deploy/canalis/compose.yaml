# Two nodes behind Canalis. See deploy/canalis/README.md.
#
#   CANALIS_IMAGE=your-build-of-canalis docker compose -f deploy/canalis/compose.yaml up
#
# The nodes' settings are tested against a test double of Canalis only.

x-image: &image
  image: ${AQUIFER_IMAGE:-aquifer}
  build: {context: ../.., dockerfile: deploy/Dockerfile}
  restart: unless-stopped

x-node: &node
  <<: *image
  depends_on: [valkey, canalis] # so that both outlive the nodes, which deregister at shutdown
  env_file: ../webhooks/aquifer.env # room for a day's jobs, because Canalis does not retry a 429
  healthcheck: {test: [CMD, /usr/bin/aquifer, health, --ready], interval: 5s, timeout: 6s}
  stop_grace_period: 40s

x-settings: &settings
  CONFIG_PATH: /etc/aquifer/canalis/targets.yaml
  # Canalis passes on no token, so every client that reaches it may submit jobs. Publish ports only on 127.0.0.1.
  AQUIFER_TRUSTED_NETWORKS: private
  AQUIFER_REGISTRY_URL: http://canalis:8080/register
  AQUIFER_INBOUND_RPS_ENABLED: "true" # advertises a rate for a user's backlog, which Canalis otherwise sends at 100 jobs a second
  # The nodes form no cluster, which would override Canalis' placement. They share idempotency keys, results and WebSocket
  # transcripts, so that Canalis can move a user.
  AQUIFER_VALKEY_URL: valkey://valkey:6379
  AQUIFER_REMOTE_IDEMPOTENCY_ENABLED: "true"
  AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS: "2000" # a wait is better than a 503, which Canalis does not retry
  AQUIFER_REMOTE_IDEMPOTENCY_TTL_SECONDS: 72h # as long as a node keeps a completed job
  AQUIFER_REMOTE_RESULT_ENABLED: "true"

services:
  canalis:
    image: ${CANALIS_IMAGE:?set CANALIS_IMAGE to an image of Canalis}
    depends_on: [valkey]
    environment: {CANALIS_VALKEY_URL: "redis://valkey:6379"}
    ports: ["127.0.0.1:${CANALIS_PORT:-8080}:8080"]
    volumes: ["canalis:/data"]
    restart: unless-stopped

  valkey:
    image: ${VALKEY_IMAGE:-valkey/valkey:8-alpine}
    command: [valkey-server, --dir, /data, --appendonly, "yes", --protected-mode, "no"]
    volumes: ["valkey:/data"]
    restart: unless-stopped

  node-1:
    <<: *node
    environment: {<<: *settings, AQUIFER_NODE_ID: node-1}
    ports: ["127.0.0.1:${PORT_1:-8081}:8080"]
    volumes: ["node-1:/data", &targets "..:/etc/aquifer:ro"]
  node-2:
    <<: *node
    environment: {<<: *settings, AQUIFER_NODE_ID: node-2}
    ports: ["127.0.0.1:${PORT_2:-8082}:8080"]
    volumes: ["node-2:/data", *targets]

  target:
    <<: *image
    command: [sink, --delay, 50ms]
    healthcheck: {disable: true}
    tmpfs: [/data]

volumes:
  canalis:
  valkey:
  node-1:
  node-2:
