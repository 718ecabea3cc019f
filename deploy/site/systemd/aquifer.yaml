# Set your application's address and a cheap page. Caddy connects over loopback, which the node trusts by default.
routes:
  site:
    urls: ["http://127.0.0.1:3000"]
    health_path: /healthz
    listen: "127.0.0.1:8088"
    anonymous: true # visitors need no token
    api: http
