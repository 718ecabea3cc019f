package console_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// restart starts stopped nodes at their old addresses with their old stores, and waits until from reaches them.
func restart(from *testNode, nodes ...*testNode) {
	for _, n := range nodes {
		listener, err := net.Listen("tcp", strings.TrimPrefix(n.url, "http://"))
		check(n.t, err)
		startNodeAt(n.t, listener, n.settings...)
	}
	eventually(from.t, func() (err error) {
		for _, err = range from.client.List(from.t.Context(), client.Query{Scope: client.ScopeFleet}) {
		}
		return err
	})
}

func (n *testNode) awaitCount(q client.Query, want int) {
	n.t.Helper()
	eventually(n.t, func() error {
		if got := n.count(q); got != want {
			return fmt.Errorf("%d jobs match %+v, want %d", got, q, want)
		}
		return nil
	})
}

// loseNextResponse lets the page's next POST reach the node, and then fails it as a broken connection does.
func (p page) loseNextResponse() {
	evaluate[bool](p, `((real) => !!(window.fetch = async (url, options) => {
		const response = await real(url, options);
		if (options?.method !== "POST") return response;
		window.fetch = real;
		throw new TypeError("Failed to fetch");
	}))(window.fetch.bind(window))`)
}

func TestNodesThatReturnCauseNoRepeatAndNoUncountedChange(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	for _, n := range []*testNode{ord[0], ams[0]} {
		n.submitAsMany(1, client.Submission{IdempotentKey: "report-" + n.url, URL: "http://bulk.example.com/"})
		n.submitAsMany(1, delayed("later-"+n.url))
	}
	completed := client.Query{Status: job.Completed}
	ord[0].awaitCount(completed, 20)
	p := openConsole(ord[0], "#/jobs?key_prefix=report-&status=completed")
	p.press("[role=switch]")
	p.see("in all regions")
	ams[0].stop()
	ams[1].stop()
	p.act("Redrive completed jobs", "This affects 10 jobs", "Not counted: region ams")
	p.confirm("10 jobs redriven", "Not reached: region ams")
	p.press("dialog button")
	p.visit("#/jobs?key_prefix=later-")
	p.act("Cancel jobs", "This affects 10 jobs", "Not counted: region ams")

	restart(ord[0], ams...)
	p.confirm("This affects 20 jobs", "More jobs match now")
	ord[0].awaitCount(client.Query{Status: job.Queued}, 20)
	p.confirm("20 jobs cancelled")

	p.visit("#/jobs?key_prefix=report-&status=completed")
	p.act("Redrive completed jobs", "This affects 10 jobs")
	p.confirm("10 jobs redriven")
	ord[0].awaitCount(completed, 40)
}

func TestWebhooksThatAreRejectedAgainReturnToTheListAndAreCountedAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	t.Cleanup(func() { n.hold.TryLock(); n.hold.Unlock() })
	rejected := client.Submission{UserID: "ada", URL: "http://api.example.com/", WebhookURL: "http://app.example.com/unauthorized"}
	early := n.submit(1, rejected)
	n.awaitCount(client.Query{Webhook: job.WebhookRejected}, 1)
	n.submit(2, rejected)
	n.awaitCount(client.Query{Webhook: job.WebhookRejected}, 3)
	p := openConsole(n, "#/jobs?webhook=rejected")
	p.see("3 jobs")
	n.hold.Lock()
	p.act("Redeliver webhooks", "This affects 3 webhooks")
	p.confirm("3 webhooks queued", "No job matches")
	n.hold.Unlock()
	p.see("3 jobs")

	n.hold.Lock()
	n.expect("POST", "/jobs/"+early+"/webhook/redrive", "pending")
	p.act("Redeliver webhooks", "This affects 2 webhooks")
	n.hold.Unlock()
	n.awaitCount(client.Query{Webhook: job.WebhookRejected}, 3)
	p.confirm("This affects 3 webhooks", "More webhooks match now")
}

func TestARedriveWhoseResponseIsLostRunsOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/fail", MaxRetries: new(0)})
	n.awaitCount(client.Query{Status: job.Failed}, 1)
	p := openConsole(n, "#/jobs/"+id)
	p.press("#view .heading button")
	p.loseNextResponse()
	p.confirm("The outcome is unknown", "Redriven as")
	p.confirm("The job was redriven before", "Redrive of")
	n.awaitCount(client.Query{}, 2)

	p.visit("#/jobs/" + id)
	p.see("Redriven as")
	p.press("#view .heading button")
	p.confirm("Created a new job.")
	n.awaitCount(client.Query{}, 3)
	p.visit("#/jobs")
	p.see("redriven", "a rerun")
}

func TestACancellationWhoseResponseIsLostCanBeUndoneWithItsTimes(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(5, delayed("later-"))
	p := openConsole(n, "#/jobs")
	p.act("Cancel jobs", "This affects 5 jobs")
	p.loseNextResponse()
	if p.confirm("The outcome is unknown"); strings.Contains(p.text(), "0 jobs cancelled") {
		t.Errorf("the dialog claims that nothing was cancelled: %s", p.text())
	}
	p.visit("#/jobs?reason=cancelled")
	p.act("Redrive failed jobs", "This affects 5 jobs")
	p.confirm("5 jobs redriven")
	p.visit("#/jobs?status=queued")
	p.waitFor(`document.querySelector("tbody")?.innerText.split("delayed start").length === 6`)
}

func TestADialogNamesItsJobAndClosesWithItsPage(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.submit(1, delayed("later-"))
	p := openConsole(n, "#/jobs")
	p.press("tbody a")
	p.see(id)
	p.press("#view .heading button.danger")
	p.waitFor(fmt.Sprintf(`document.querySelector("dialog")?.innerText.includes(%q)`, id))
	evaluate[bool](p, "!history.back()")
	p.waitFor(`!document.querySelector("dialog")`)
	n.awaitCount(client.Query{Status: job.Queued}, 1)
}

func TestABatchWithErrorsIsNoSuccessAndAnEarlyDownloadSaysSo(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	p := openConsole(n, "#/batches")
	n.startBatchAt("llm", http.MethodPost, "/v1/responses", 8)
	p.see("completed with errors", "0 of 8 succeeded", "8 failed")

	running := n.startBatch("llm", http.MethodPost, 60)
	dir := t.TempDir()
	behavior := browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}
	_, err := chromedp.Call(p.ctx, browser.SetDownloadBehavior, behavior)
	check(t, err)
	eventually(t, func() error {
		if _, body := n.call("GET", "/batches/"+running); strings.Contains(body, `"completed":0`) {
			return fmt.Errorf("no line has finished: %s", body)
		}
		return nil
	})
	n.expect("POST", "/targets/models.example.com/pause", "paused")
	p.press(`[aria-label="Download so far ` + running + `"]`)
	eventually(t, func() error {
		_, err := os.Stat(filepath.Join(dir, running+".partial.jsonl"))
		return err
	})

	p.visit("#/jobs")
	p.act("Cancel jobs", "lines of batches")
	p.confirm("cancelled on this node")
	n.expect("POST", "/targets/models.example.com/resume", "running")
	p.visit("#/batches")
	p.waitFor(`document.querySelector("tbody")?.innerText.split("completed with errors").length === 3`)
}
