# An example cluster: three nodes, a target and a webhook receiver. See deploy/README.md.
#
#   docker compose up                      nodes discover each other by gossip
#   docker compose --profile valkey up     nodes discover each other through Valkey
#   docker compose --profile '*' down      removes the containers of all profiles
#
# Add --profile haproxy to either profile for a load balancer on localhost:8080 that sends each job to its owner.
#
# The profiles gossip and valkey run the same three nodes on the same volumes.
# The secrets in this file are public: do not use it in production.

x-image: &image
  image: ${AQUIFER_IMAGE:-aquifer}
  build: {context: ., dockerfile: deploy/Dockerfile}
  restart: unless-stopped

x-node: &node
  <<: *image
  healthcheck: {test: [CMD, /usr/bin/aquifer, health, --ready], interval: 5s, timeout: 6s}
  stop_grace_period: 320s # calls in flight get five minutes

x-sink: &sink
  <<: *image
  command: [sink, --delay, 50ms]
  healthcheck: {disable: true}
  tmpfs: [/data]

x-settings: &settings
  CONFIG_PATH: /etc/aquifer/targets.yaml
  # The nodes have no tokens, and a published port reaches them from Docker's network. Publish ports only on 127.0.0.1.
  AQUIFER_TRUSTED_NETWORKS: private
  AQUIFER_SHUTDOWN_KEEP_BACKLOG: "true"
  AQUIFER_CLUSTER_ENABLED: "true"
  AQUIFER_WS_DEFAULT_UPSTREAM: ws://target:9000
  AQUIFER_PEER_SECRET: ${AQUIFER_PEER_SECRET:-example secret of this fleet}

x-gossip: &gossip
  <<: *settings
  AQUIFER_CLUSTER_PROVIDER: gossip
  AQUIFER_CLUSTER_JOIN: nodes
  AQUIFER_CLUSTER_GOSSIP_KEY: ${AQUIFER_CLUSTER_GOSSIP_KEY:-ZXhhbXBsZSBrZXkgb2YgdGhpcyBmbGVldCwgMzIgQi4=}

x-valkey: &valkey
  <<: *settings
  AQUIFER_CLUSTER_PROVIDER: valkey
  AQUIFER_VALKEY_URL: valkey://valkey:6379
  AQUIFER_REMOTE_IDEMPOTENCY_ENABLED: "true"
  AQUIFER_REMOTE_RESULT_ENABLED: "true"
  AQUIFER_REPLICATION: "${AQUIFER_REPLICATION:-off}"
  AQUIFER_REPLICATION_KEYS: "${AQUIFER_REPLICATION_KEYS:-}"

services:
  target: *sink
  receiver: *sink

  gossip-1:
    <<: *node
    profiles: [gossip]
    environment: {<<: *gossip, AQUIFER_CLUSTER_SELF_ID: node-1, AQUIFER_CLUSTER_SELF_ADDR: "http://node-1:8080"}
    networks: {default: {aliases: [node-1, nodes]}}
    ports: ["127.0.0.1:${PORT_1:-8081}:8080"]
    # Editors replace a file, and a mount of only that file would keep the old one.
    volumes: ["node-1:/data", &targets "./deploy:/etc/aquifer:ro"]
  gossip-2:
    <<: *node
    profiles: [gossip]
    environment: {<<: *gossip, AQUIFER_CLUSTER_SELF_ID: node-2, AQUIFER_CLUSTER_SELF_ADDR: "http://node-2:8080"}
    networks: {default: {aliases: [node-2, nodes]}}
    ports: ["127.0.0.1:${PORT_2:-8082}:8080"]
    volumes: ["node-2:/data", *targets]
  gossip-3:
    <<: *node
    profiles: [gossip]
    environment: {<<: *gossip, AQUIFER_CLUSTER_SELF_ID: node-3, AQUIFER_CLUSTER_SELF_ADDR: "http://node-3:8080"}
    networks: {default: {aliases: [node-3, nodes]}}
    ports: ["127.0.0.1:${PORT_3:-8083}:8080"]
    volumes: ["node-3:/data", *targets]

  # Persistence is off. The nodes write their data again after Valkey restarts.
  valkey:
    image: ${VALKEY_IMAGE:-valkey/valkey:8-alpine}
    profiles: [valkey]
    entrypoint: [valkey-server, --save, "", --maxmemory-policy, noeviction, --protected-mode, "no"]
    user: "65532:65532"
    restart: unless-stopped
  valkey-1:
    <<: *node
    profiles: [valkey]
    depends_on: [valkey]
    environment: {<<: *valkey, AQUIFER_CLUSTER_SELF_ID: node-1, AQUIFER_CLUSTER_SELF_ADDR: "http://node-1:8080"}
    networks: {default: {aliases: [node-1]}}
    ports: ["127.0.0.1:${PORT_1:-8081}:8080"]
    volumes: ["node-1:/data", *targets]
  valkey-2:
    <<: *node
    profiles: [valkey]
    depends_on: [valkey]
    environment: {<<: *valkey, AQUIFER_CLUSTER_SELF_ID: node-2, AQUIFER_CLUSTER_SELF_ADDR: "http://node-2:8080"}
    networks: {default: {aliases: [node-2]}}
    ports: ["127.0.0.1:${PORT_2:-8082}:8080"]
    volumes: ["node-2:/data", *targets]
  valkey-3:
    <<: *node
    profiles: [valkey]
    depends_on: [valkey]
    environment: {<<: *valkey, AQUIFER_CLUSTER_SELF_ID: node-3, AQUIFER_CLUSTER_SELF_ADDR: "http://node-3:8080"}
    networks: {default: {aliases: [node-3]}}
    ports: ["127.0.0.1:${PORT_3:-8083}:8080"]
    volumes: ["node-3:/data", *targets]

  haproxy:
    image: ${HAPROXY_IMAGE:-haproxy:3.0-alpine}
    profiles: [haproxy]
    command: [haproxy, -f, haproxy.cfg]
    working_dir: /etc/aquifer/haproxy
    environment: {HAPROXY_BIND: 0.0.0.0} # inside the container
    ports: ["127.0.0.1:${PORT_HAPROXY:-8080}:8080"]
    volumes: [*targets]
    restart: unless-stopped

volumes:
  node-1:
  node-2:
  node-3:
