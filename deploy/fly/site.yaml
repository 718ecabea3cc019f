# The route for deploy.sh --site. Set your application's name, port and a cheap page. See deploy/site/README.md.
routes:
  site:
    backends:
      # {region} is the node's own region. Each of the application's Machines there is a backend.
      - {url: "dns+http://{region}.my-app.internal:3000"}
      # The nearest other region takes over if none of them works. Shorten spill_after to use it during an overload too.
      - {regions: all, spill_after: 1h}
    health_path: /healthz
    listen: ":8088"
    anonymous: true # visitors need no token
    api: http
    # Fly Proxy connects from this range, and appends the app's own address to X-Forwarded-For. deploy.sh fills in those addresses.
    trusted_proxies: [172.16.0.0/16, "APP_ADDRESSES"]
