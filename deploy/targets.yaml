# Rate limits of the example cluster. They apply to each node separately. See docs/guides/pace.md.
upstreams:
  target:9000: {rps: 200, max_concurrent: 20}
webhooks: {rps: 200, max_concurrent: 20}
