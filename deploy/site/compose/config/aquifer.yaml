# Set your application's port and a cheap page. See deploy/site/README.md.
routes:
  site:
    urls: ["dns+http://app:3000"] # each container is a backend
    health_path: /healthz
    listen: ":8088"
    anonymous: true # visitors need no token
    api: http
    trusted_proxies: [172.30.88.200] # Caddy
