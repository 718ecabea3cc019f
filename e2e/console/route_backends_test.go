package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

const unequalBackends = `
routes:
  llm:
    backends:
      - {name: eu, url: %q, api_key_env: EU_KEY, models: [large, small]}
      - {url: "http://gpu.internal:8000", models: [small, tiny], max_concurrent: 4}
      - {url: "http://models.example.com", api_key_env: PAID_KEY, spill_after: 5s, models: [large, small, tiny, embed, vision, audio]}
`

func TestARouteShowsItsBackends(t *testing.T) {
	t.Parallel()
	revoked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error":{"message":"Incorrect API key provided","code":"invalid_api_key"}}`, http.StatusUnauthorized)
	}))
	t.Cleanup(revoked.Close)
	config := filepath.Join(t.TempDir(), "backends.yaml")
	check(t, os.WriteFile(config, fmt.Appendf(nil, unequalBackends, revoked.URL), 0o600))
	n := startNode(t, "CONFIG_PATH="+config, "EU_KEY=sk-revoked", "PAID_KEY=sk-paid")
	p := openConsole(n, "#/routes")
	p.see("No calls yet", "small, tiny", "and 1 more")
	n.complete(t.Context())
	p.inspect("route-backends", "#/routes", "bad key", "healthy", "of 50", "requests for large", "100%", "gets calls that would wait 5 s")
	p.waitFor(`!document.body.innerText.includes("sk-")`)

	p.press(`[aria-label="Pause eu"]`)
	p.see("Paused backend eu of route llm", "paused")
	n.expect("GET", "/routes", `"paused":true`)
	p.press(`[aria-label="Resume eu"]`)
	p.see("Resumed backend eu of route llm")
}
