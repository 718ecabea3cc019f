# The node learns the quota from the provider's responses, so the route needs no limits. See docs/guides/routes.md.
routes:
  openai: {url: "https://api.openai.com"}
