# Replace the example with your targets. The limits are totals for all pods. See docs/guides/pace.md.
upstreams:
  api.example.com: {rps: 30, max_concurrent: 12}
webhooks: {rps: 50, max_concurrent: 10}
