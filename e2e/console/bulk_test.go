package console_test

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// count returns the number of jobs in the fleet that match q.
func (n *testNode) count(q client.Query) (total int) {
	n.t.Helper()
	q.Scope, q.PageSize = client.ScopeFleet, 200
	for _, err := range n.client.List(n.t.Context(), q) {
		check(n.t, err)
		total++
	}
	return total
}

// submitAsMany submits a job for each of ten users, so that every member of a cluster gets some.
func (n *testNode) submitAsMany(perUser int, s client.Submission) {
	n.t.Helper()
	for i := range 10 {
		s.UserID = fmt.Sprint("user-", i)
		n.submit(perUser, s)
	}
}

func delayed(keyPrefix string) client.Submission {
	return client.Submission{UserID: "ada", IdempotentKey: keyPrefix, URL: "http://api.example.com/", DelayMS: 3_600_000}
}

func TestCancelABadBatchAndRedriveAnotherInTwoRegions(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	failing := client.Submission{IdempotentKey: "report-", URL: "http://bulk.example.com/fail", MaxRetries: new(0)}
	for region, n := range map[string]*testNode{"ord-": ord[0], "ams-": ams[0]} {
		failing.IdempotentKey = "report-" + region
		n.submitAsMany(1, failing)
		n.submitAsMany(3, delayed("invoice-"+region))
		n.submitAsMany(100, delayed("import-7-"+region))
	}
	p := openConsole(ord[0], "#/jobs")
	p.focus("[name=key_prefix]")
	p.keys("import-7-\r")
	p.act("Cancel jobs", "This affects 1,000 jobs in this region.")
	p.press("dialog button")
	p.press("[role=switch]")
	p.inspect("fleet-jobs", "#/jobs?key_prefix=import-7-", "in all regions", "Region", "delayed start")
	p.act("Cancel jobs", "This affects 2,000 jobs in all regions.")
	p.inspect("cancel", "#/jobs?key_prefix=import-7-")
	p.confirm("2,000 jobs cancelled in all regions.")
	if left := ord[0].count(client.Query{Status: job.Queued}); left != 60 {
		t.Errorf("%d jobs are left, want the 60 of the other batch", left)
	}

	p.visit("#/jobs?key_prefix=report-&status=failed")
	p.see("20 jobs")
	p.waitFor(`[...document.querySelectorAll("tbody tr")].every((row) =>
		row.innerText.includes("report-" + row.querySelector("[data-label=Region]").innerText))`)
	p.act("Redrive failed jobs", "This affects 20 jobs in all regions.", "The oldest job was accepted")
	p.confirm("20 jobs redriven in all regions.")
	if all := ord[0].count(client.Query{}); all != 2100 {
		t.Errorf("the fleet has %d jobs, want 2,080 and 20 new ones", all)
	}

	ams[1].stop()
	p.visit("#/jobs?key_prefix=invoice-")
	p.see("This page may be incomplete")
	ams[0].stop()
	p.act("Cancel jobs", "This affects 30 jobs on the nodes that have responded.", "Not counted: region ams")
	p.confirm("30 jobs cancelled on the nodes that have responded.", "Not reached: region ams", "The change is stored")
	p.inspect("not-reached", "#/jobs?key_prefix=invoice-")
}

func TestAnActionKeepsToTheFormAndToTheJobsThatItHasCounted(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(55, delayed("good-"))
	n.submit(3, delayed("bad-"))
	p := openConsole(n, "#/jobs")
	p.focus("[name=key_prefix]")
	p.keys("bad-") // without Enter
	p.act("Cancel jobs", "This affects 3 jobs on this node.")
	n.submit(2, delayed("bad-"))
	p.confirm("3 jobs cancelled")
	if left := n.count(client.Query{Status: job.Queued}); left != 57 {
		t.Errorf("%d jobs are left, want 57", left)
	}

	for fragment, want := range map[string]string{
		"#/jobs?key_prefix=good-":   "Cancel jobs",
		"#/jobs?reason=cancelled":   "Redrive failed jobs,Delete jobs",
		"#/jobs?status=failed":      "Delete jobs", // a redrive skips cancelled jobs
		"#/jobs?min_seconds=0.0001": "",
	} {
		p.visit("#/missing")
		p.see("This page does not exist")
		p.visit(fragment)
		p.focus("tbody a")
		const buttons = `[...document.querySelectorAll(".heading button[data-key]")].map((b) => b.innerText).join()`
		if got := evaluate[string](p, buttons); got != want {
			t.Errorf("%s offers %q, want %q", fragment, got, want)
		}
	}
}

func TestARedriveWaitsForRoomAndCanBeStopped(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_MAX_PENDING_PER_UPSTREAM=10")
	n.expect("POST", "/targets/api.example.com/pause", "paused")
	for range 3 {
		n.submit(8, client.Submission{UserID: "ada", URL: "http://api.example.com/"})
		n.expect("POST", "/jobs/cancel?all=true", "cancelled")
	}
	p := openConsole(n, "#/jobs?reason=cancelled")
	p.act("Redrive failed jobs", "This affects 24 jobs")
	p.confirm("10 of 24 redriven", "Waiting to continue")
	p.inspect("progress", "#/jobs?reason=cancelled")
	p.press("dialog button")
	p.see("Stopped with 10 jobs redriven")

	p.act("Redrive failed jobs", "This affects 14 jobs")
	p.confirm("Waiting to continue")
	n.expect("POST", "/targets/api.example.com/resume", "running")
	p.see("14 jobs redriven on this node.")
}

func TestAnActionAfterAnIncompleteCountSparesLaterJobsAndKeepsItsScope(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	ord[0].submitAsMany(1, delayed("early-"))
	p := openConsole(ord[0], "#/jobs")
	p.press("[role=switch]")
	p.see("in all regions")
	ams[0].stop()
	ams[1].stop()
	p.act("Cancel jobs", "This affects 10 jobs on the nodes that have responded.", "Not counted: region ams",
		"every unfinished job")
	ord[0].submitAsMany(1, delayed("late-"))
	// The dialog stays open only if the region's report of its shutdown has not arrived.
	p.confirm("10 jobs cancelled on the nodes that have responded.", "Not reached: region ams")
}

func TestStatusCancelledKeepsATypedReason(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	later := delayed("later-")
	later.UserID = "ada"
	n.expect("POST", "/jobs/"+n.submit(1, later)+"/cancel", "cancelled")
	p := openConsole(n, "#/jobs?status=cancelled&reason=can")
	p.see("key later-")
	p.visit("#/jobs?status=cancelled&reason=upstream")
	p.see("No job matches")
}
