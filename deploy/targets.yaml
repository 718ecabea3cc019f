# Rate limits of the example cluster. They are totals for all its nodes. See docs/guides/pace.md.
upstreams:
  target:9000: {rps: 200, max_concurrent: 20}
webhooks: {rps: 200, max_concurrent: 20}
