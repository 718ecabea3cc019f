package console_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// serveCompletion responds with gzip, and with an exhausted limit of 50 requests a minute.
func serveCompletion(w http.ResponseWriter, r *http.Request) {
	server := llmsim.Server{Format: llmsim.OpenAI{}, Models: map[string]*llmsim.Model{"large": {
		Limiter: &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(50).Spent(49), Tokens: llmsim.PerMinute(1_000_000)},
		Generate: func(c *llmsim.Call) {
			c.Text, c.InputTokens, c.OutputTokens, c.Gzip = []string{"forty-two"}, 30, 12, true
		},
	}}}
	server.ServeHTTP(w, r)
}

// complete calls a model through the route llm. It returns the job's ID, or "" if ctx ends first.
func (n *testNode) complete(ctx context.Context) string {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, n.url+"/via/llm/v1/chat/completions", strings.NewReader(`{"model": "large"}`))
	req.Header.Set("Authorization", "Bearer secret")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.Header.Get("X-Aqueduct-Job-Id")
}

func TestARouteShowsItsLearnedLimit(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "#/routes")
	p.see("/via/llm", "No calls yet")
	id := n.complete(t.Context())
	p.see("large", "30 in", "12 out", "of 50")
	p.inspect("compressed", "#/jobs/"+id, "forty-two", "The body is shown decompressed")

	p.inspect("traffic", "#/traffic", "llm keeps up", "Top kinds of request", "large", "Go-http-client")
	p.inspect("route-jobs", "#/jobs", "/v1/chat/completions", "200")

	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for range 200 {
		calls.Go(func() { n.complete(t.Context()) })
	}
	p.inspect("routes", "#/routes", "at 50/min", "quota of requests")
	p.inspect("learned-limit", "#/targets", "50/min", "quota of requests", "20/s, from the YAML file")
	p.waitFor(`/^[1-4] min/.test(document.querySelector('td[data-label="Time to drain"]').innerText)`)
	p.inspect("waiting-calls", "#/jobs", "waiting", "quota")
}

func TestRedriveFailedJobsInBulk(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "")
	p.see("No targets yet")
	n.submit(2, client.Submission{UserID: "ada", URL: "http://api.example.com/fail", MaxRetries: new(0)})
	n.submit(1, client.Submission{UserID: "bob", URL: "http://api.example.com/fail", MaxRetries: new(0)})
	p.waitFor(tile("Failed") + `.startsWith("3")`)
	const charted = `["failed-jobs", "failed-attempts"].every((name) => document.querySelector("g." + name + " .line")?.getBBox().y < 100)`
	p.waitFor(charted)
	p.waitFor(`(await (await fetch("/stats/history")).json()).samples.at(-1).failed === 3`)
	check(t, chromedp.Do(p.ctx, chromedp.Reload()))
	p.waitFor(charted) // the history survives a reload

	p.visit("#/jobs?user_id=ada")
	p.see("2 jobs")
	p.waitFor(`document.querySelector('td[data-label="Response"]').innerText === "500"`)
	p.waitFor(`/^[\d.]+ m?s$/.test(document.querySelector('td[data-label="Duration"]').innerText)`)
	p.act("Redrive failed jobs")
	p.inspect("redrive", "#/jobs?user_id=ada", "This affects 2 jobs on this node.")
	p.confirm("2 jobs redriven", "4 jobs")
}
