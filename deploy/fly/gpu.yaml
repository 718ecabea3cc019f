# A fleet on Fly.io in front of GPU servers elsewhere, because Fly.io has no GPU Machines. See deploy/fly/README.md.
routes:
  llm:
    isolate_users: true
    backends:
      # {region} is the node's own region. Point each region's name, such as ord.gpu.example.com, at the nearest server.
      # The server is on the internet, so it needs TLS and an API key. Pass GPU_API_KEY in the --secrets of deploy.sh.
      - {url: "https://{region}.gpu.example.com", api_key_env: GPU_API_KEY}
      # A call goes to another region if that server is down, or would not start it within 2 s.
      - {regions: all, spill_after: 2s}
