# A route over the Machines of a GPU app named my-gpu, for a fleet in several regions. See docs/operate/deploy.md.
routes:
  llm:
    backends:
      # {region} is the node's own region. Without it, the name has the Machines of all regions, and calls cross oceans needlessly.
      # Fly.io's private network is IPv6, so the server must listen on [::] or fly-local-6pn.
      - {url: "dns+http://{region}.my-gpu.internal:8000"}
      # A call goes to another region if the local Machines are down, or would not start it within 2 s.
      - {regions: all, spill_after: 2s}
