package console_test

import (
	"flag"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var (
	scaleJobs    = flag.Int("jobs", 3000, "queued jobs in TestLargeBacklog")
	scaleTargets = flag.Int("targets", 100, "targets in TestLargeBacklog")
)

// The sizes of the pages and of the responses are bounded whatever the backlog. The test logs times and does not assert on them.
func TestLargeBacklog(t *testing.T) {
	const maxElements, maxResponseBytes = 1500, 32 << 10
	n := startNode(t, "AQUIFER_MAX_PENDING_PER_UPSTREAM=0")
	perTarget := *scaleJobs / *scaleTargets
	var last string
	for i := range *scaleTargets {
		s := client.Submission{UserID: fmt.Sprint("user-", i), URL: fmt.Sprintf("http://host-%d.example.com/", i)}
		for left := perTarget + 1; left > 0; left -= 1000 { // the node sends each target's first job at once
			last = n.submit(min(left, 1000), s)
		}
	}
	for _, path := range []string{
		"/stats", "/health", "/pools", "/targets?top=5", "/targets?top=50", "/targets?top=50&contains=host-7",
		"/jobs?limit=50", "/jobs?limit=50&status=failed", "/jobs/" + last,
	} {
		began := time.Now()
		resp, body := n.call("GET", path)
		t.Logf("GET %-42s %6d bytes in %v", path, len(body), time.Since(began).Round(100*time.Microsecond))
		if resp.StatusCode != http.StatusOK || len(body) > maxResponseBytes {
			t.Errorf("GET %s: status %d with %d bytes, want 200 with at most %d", path, resp.StatusCode, len(body), maxResponseBytes)
		}
	}

	p := openConsole(n, "")
	p.waitFor(fmt.Sprintf(`parseInt(%s?.replaceAll(",", "")) >= 0.99 * %d`, tile("Backlog"), perTarget**scaleTargets))
	evaluate[int](p, `(new PerformanceObserver((list) => {
		window.longestTask = Math.max(window.longestTask, ...list.getEntries().map((entry) => entry.duration));
	}).observe({ type: "longtask" }), window.longestTask = 0)`)
	for _, visit := range []struct{ fragment, text string }{
		{"#/targets", "Search to find the others"}, {"#/jobs", "50 jobs"}, {"#/jobs?status=failed", "match"},
		{"#/jobs/" + last, "Position in its queue"}, {"#/", "Largest backlogs"},
	} {
		began := time.Now()
		p.visit(visit.fragment)
		p.see(visit.text)
		elements := evaluate[int](p, `document.querySelectorAll("*").length`)
		t.Logf("%-46s %6d elements in %v", visit.fragment, elements, time.Since(began).Round(time.Millisecond))
		if elements > maxElements {
			t.Errorf("%s has %d elements, want at most %d", visit.fragment, elements, maxElements)
		}
	}
	t.Logf("longest task on the browser's main thread: %.0f ms (0 means under 50 ms)", evaluate[float64](p, "window.longestTask"))

	p.visit("#/jobs")
	queued, began := n.count(client.Query{Status: job.Queued}), time.Now()
	p.act("Cancel jobs", "This affects")
	t.Logf("counted %d jobs in %v", queued, time.Since(began).Round(time.Millisecond))
	began = time.Now()
	p.confirm("Done.")
	t.Logf("cancelled them in %v", time.Since(began).Round(time.Millisecond))
	if left := n.count(client.Query{Status: job.Queued}); left != 0 {
		t.Errorf("%d jobs are left", left)
	}
}
