package console_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestJobListUpdatesItselfAndShowsAModelCall(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "#/jobs")
	p.see("No jobs yet")
	n.complete(t.Context())
	p.waitFor(tile("Completed") + `.startsWith("1")`)
	p.waitFor(`document.querySelector('td[data-label="Status"]')?.innerText === "completed"`)
	p.press("tbody a")
	p.see("route llm", "30 in, 12 out", "on models.example.com", "its request was not stored")
	if evaluate[bool](p, `[...document.querySelectorAll("#view button")].some((b) => b.innerText.includes("Redrive"))`) {
		t.Error("the page offers to redrive a call whose request was not stored")
	}
}

func TestAnOpenJobPageKeepsTheWebhook(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.expect("POST", "/targets/api.example.com/pause", "paused")
	id := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/", WebhookURL: "http://app.example.com/results"})
	p := openConsole(n, "#/jobs/"+id)
	p.see("waiting", "Waiting: target is paused", "The target is paused")
	p.waitFor(`(await (await fetch("/metrics")).text()).includes("aquifer_http_streams 1")`)
	n.expect("POST", "/targets/api.example.com/resume", "running")
	p.see("completed", "delivered", "mostly: target is paused")
}
