# The limits and routes of all nodes. After a change, copy this file to each host and run: aquifer reload --fleet
#
# upstreams:
#   api.example.com: {rps: 50, max_concurrent: 20}
#
# webhooks: {rps: 100, max_concurrent: 16}
#
# routes:
#   site:
#     urls: ["http://10.0.0.21:3000", "http://10.0.0.22:3000"]
#     listen: ":8088"              # where HAProxy sends the site's visitors
#     trusted_proxies: [10.0.0.10] # HAProxy's address
#     anonymous: true              # visitors need no token
#     api: http
