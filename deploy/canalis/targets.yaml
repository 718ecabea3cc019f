# Canalis drops a job's max_retries, so the target's entry says how its jobs are delivered. See docs/guides/receive-webhooks.md.
# The nodes form no cluster, so the limits apply to each.
upstreams:
  target:9000:
    rps: 200
    max_concurrent: 20
    max_retries: -1                # retry until the job's deadline
    require_2xx: true              # retry a 404 or a redirect too
    max_concurrent_per_tenant: 1   # start each user's events in order
webhooks: {rps: 200, max_concurrent: 20}
