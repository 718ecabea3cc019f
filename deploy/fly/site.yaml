# The route for deploy.sh --site. Set your application's name, port and a cheap page. See docs/operate/deploy-site.md.
routes:
  site:
    urls: ["dns+http://my-app.internal:3000"] # each Machine is a backend
    health_path: /healthz
    listen: ":8088"
    anonymous: true # visitors need no token
    api: http
    # Fly Proxy connects from this range, and appends the app's own address to X-Forwarded-For. deploy.sh fills in those addresses.
    trusted_proxies: [172.16.0.0/16, "APP_ADDRESSES"]
