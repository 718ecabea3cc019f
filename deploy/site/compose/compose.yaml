# A web application behind Caddy and two nodes. Only Caddy's ports are published. See deploy/site/README.md.
name: site

x-node: &node
  image: ${AQUIFER_IMAGE:-aquifer}
  build: {context: ../../.., dockerfile: deploy/Dockerfile}
  restart: unless-stopped
  healthcheck: {test: [CMD, /usr/bin/aquifer, health, --ready], interval: 5s, timeout: 6s}
  stop_grace_period: 320s # requests in flight get five minutes

x-settings: &settings
  CONFIG_PATH: /etc/aquifer/aquifer.yaml
  AQUIFER_ACCESS_LOG: "true"
  AQUIFER_SHUTDOWN_KEEP_BACKLOG: "true"
  AQUIFER_CLUSTER_ENABLED: "true"
  AQUIFER_CLUSTER_MEMBERS: node-1=http://node-1:8080,node-2=http://node-2:8080
  AQUIFER_PEER_SECRET: ${PEER_SECRET:?set PEER_SECRET to a random string}
  AQUIFER_ADMIN_TOKENS: ${ADMIN_TOKEN:?set ADMIN_TOKEN to a random string} # closes the API to the other containers
  AQUIFER_TOKEN: ${ADMIN_TOKEN:-} # for commands in the container

services:
  caddy:
    image: ${CADDY_IMAGE:-caddy:2}
    restart: unless-stopped
    environment: {SITE_ADDRESS: "${SITE_ADDRESS:-:80}"}
    networks: {default: {ipv4_address: 172.30.88.200}} # trusted_proxies lists it
    ports: ["${HTTP_PORT:-80}:80", "${HTTPS_PORT:-443}:443"]
    volumes: ["caddy:/data", "./config:/etc/caddy:ro"]

  node-1:
    <<: *node
    environment: {<<: *settings, AQUIFER_CLUSTER_SELF_ID: node-1, AQUIFER_CLUSTER_SELF_ADDR: "http://node-1:8080"}
    volumes: ["node-1:/data", "./config:/etc/aquifer:ro"]
  node-2:
    <<: *node
    environment: {<<: *settings, AQUIFER_CLUSTER_SELF_ID: node-2, AQUIFER_CLUSTER_SELF_ADDR: "http://node-2:8080"}
    volumes: ["node-2:/data", "./config:/etc/aquifer:ro"]

  app:
    image: ${APP_IMAGE:?set APP_IMAGE to the image of your application}
    restart: unless-stopped

networks:
  default:
    ipam:
      config: [{subnet: 172.30.88.0/24, ip_range: 172.30.88.0/25}]

volumes:
  caddy:
  node-1:
  node-2:
