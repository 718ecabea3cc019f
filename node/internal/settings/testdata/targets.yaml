defaults:
  rps: 5
  max_concurrent: 2
upstreams:
  api.example.com:
    rps: 0.5
    max_concurrent: 20
    timeout: 90
    slow_start: true
    share_by: use
  "*.example.org":
    rps: 1000
    shared: false
webhooks:
  rps: 100
