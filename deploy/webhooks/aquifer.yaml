# Delivers providers' webhooks to a handler. Replace the host with your handler's. See docs/guides/receive-webhooks.md.
upstreams:
  app.example.com:
    rps: 200
    max_concurrent: 20
    max_retries: -1                # retry until the job's deadline
    require_2xx: true              # retry a 404 or a redirect too
    max_concurrent_per_tenant: 1   # start each user's events in order
