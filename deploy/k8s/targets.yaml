# Replace the example with your targets. See docs/guides/pace.md.
upstreams:
  api.example.com: {rps: 30, max_concurrent: 12, shared: true}
webhooks: {rps: 50, max_concurrent: 10}
