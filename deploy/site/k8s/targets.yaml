# Set your application's port, a cheap page and your pods' range. See deploy/site/README.md.
routes:
  site:
    urls: ["dns+http://app:3000"] # a headless Service, so each pod is a backend
    health_path: /healthz
    listen: ":8088"
    anonymous: true # visitors need no token
    api: http
    trusted_proxies: [10.244.0.0/16] # the range of your ingress controller's pods
