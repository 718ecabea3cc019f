package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// seeStatuses waits until the job list has exactly these badges, in any order.
func (p page) seeStatuses(sorted ...string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`[...document.querySelectorAll("[data-label=Status] .badge")]
		.map((badge) => badge.innerText).sort().join() === %q`, strings.Join(sorted, ",")))
}

// chooseStatus changes the filter Status without a search.
func (p page) chooseStatus(value string) {
	p.t.Helper()
	evaluate[string](p, fmt.Sprintf(`document.querySelector("[name=status]").value = %q`, value))
}

func TestABatchLeadsToItsRefusedLines(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	url, config := startOwnTarget(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if requests.Add(1) <= 10 {
			w.WriteHeader(http.StatusBadRequest)
		}
		fmt.Fprint(w, `{"data": [{"embedding": [1]}]}`)
	})
	n := startNode(t, config)
	batch := n.startBatch("own", http.MethodPost, 14)
	p := openConsole(n, "#/batches")
	p.inspect("refused-batch", "#/batches", "completed with errors", "4 of 14 succeeded", "10 failed")
	requests.Store(9)
	n.startBatch("own", http.MethodPost, 1)
	n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/fail", MaxRetries: new(0)})
	n.submit(1, client.Submission{UserID: "ada", URL: url, DelayMS: 3_600_000})
	n.expect("POST", "/jobs/cancel?user_id=ada&target="+url, `"cancelled":["`)

	refused := strings.Fields(strings.Repeat("refused ", 11))
	p.press(`[data-key="` + batch + `"] [data-label=Lines] a`)
	p.seeStatuses(refused[:10]...)
	p.press("tbody a")
	p.see("Refused: The target responded with status 400.")
	p.press(`#view a[href^="#/batches"]`)
	p.see("Show all batches", "4 of 14 succeeded")

	p.visit("#/jobs?status=unsuccessful")
	p.seeStatuses(append([]string{"cancelled", "failed"}, refused...)...)
	p.inspect("unsuccessful-jobs", "#/jobs?status=unsuccessful")
	for status, want := range map[string][]string{"refused": refused, "cancelled": {"cancelled"}} {
		p.chooseStatus(status)
		p.press(".filters button")
		p.seeStatuses(want...)
	}

	p.visit("#/batches?id=" + batch)
	p.press(`[aria-label="Delete ` + batch + `"]`)
	p.inspect("delete-batch", "#/batches?id="+batch, "Its input file stays")
	file := evaluate[string](p, `document.querySelector("dialog code").innerText`)
	n.expect("GET", "/files", file)
	p.focus("dialog [name=input]")
	p.keys(" ")
	p.confirm("The batch and its input file are deleted.", "No batches to show")
	if _, files := n.call("GET", "/files"); strings.Contains(files, file) {
		t.Errorf("the input file %s is still listed: %s", file, files)
	}
}

func TestJobsThatGot401AreRedrivenWithNewHeaders(t *testing.T) {
	t.Parallel()
	url, config := startOwnTarget(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" || r.Header.Get("X-Team") != "a:b" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	n := startNode(t, config)
	expired := client.Submission{UserID: "ada", URL: url, Headers: map[string]string{"Authorization": "Bearer old"}}
	id := n.submit(2, expired)
	expired.Method, expired.IdempotentKey = http.MethodGet, "read" // a 401 completes a GET
	_, err := n.client.Submit(t.Context(), expired)
	check(t, err)
	list := "#/jobs?target=" + strings.ReplaceAll(strings.TrimPrefix(url, "http://"), ":", "%3A") + "&response_status=401"
	p := openConsole(n, list)
	p.seeStatuses("failed", "failed", "refused")
	typeHeaders := func(lines string) {
		p.focus("dialog [name=headers]")
		evaluate[bool](p, "!document.activeElement.select()")
		p.keys(lines)
	}

	p.chooseStatus("queued")
	p.act("Redrive failed or refused jobs", "this action does not apply")
	p.visit(list)
	p.seeStatuses("failed", "failed", "refused")
	p.chooseStatus("refused")
	p.act("Redrive failed or refused jobs", "Redrive the refused jobs that match?", "This affects 1 job ")
	p.visit(list)
	p.seeStatuses("failed", "failed", "refused")

	p.act("Redrive failed or refused jobs", "This affects 3 jobs")
	typeHeaders("Bad Name: x")
	p.confirm("got “Bad Name”", "This affects 3 jobs")
	typeHeaders("X-Team: 1\rx-team: 2") // only the node rejects these
	p.confirm("Stopped with 0 jobs redriven", "This affects 3 jobs")
	typeHeaders("Authorization: Bearer wrong")
	p.inspect("redrive-headers", list)
	p.confirm("3 jobs redriven")
	p.seeStatuses("failed", "failed", "failed", "failed", "refused", "refused")

	const headers = "Authorization: Bearer new\rX-Team: a:b"
	p.act("Redrive failed or refused jobs", "This affects 3 jobs") // the reruns
	typeHeaders(headers)
	p.press("dialog button:last-child")
	n.awaitCount(client.Query{ResponseStatus: "200"}, 3)
	p.waitFor(`!document.querySelector("dialog")`)

	p.press("#view .heading button:last-child")
	p.keys(id[22:] + "\r")
	p.see(id, "Redriven as")
	p.press("#view .heading button")
	typeHeaders(headers)
	p.confirm("Redrive of", "completed")
	n.awaitCount(client.Query{ResponseStatus: "200"}, 4)
}

func TestAJobAndTheJobsOfAFilterAreDeletedInTwoRegions(t *testing.T) {
	t.Parallel()
	ord, ams := startRegions(t)
	done := client.Submission{UserID: "ada", IdempotentKey: "old-", URL: "http://bulk.example.com/"}
	ord[0].submitAsMany(1, done)
	ams[0].submitAsMany(21, done)
	ams[0].submit(3, delayed("old-"))
	done.IdempotentKey = "new-"
	id := ams[0].submit(2, done)
	ord[0].awaitCount(client.Query{Status: job.Completed}, 222)

	p := openConsole(ord[0], "#/jobs")
	p.press("#view .heading button:last-child")
	p.keys("…" + id[22:] + "\r") // the list of this region lacks it
	p.see(id, "A job is found by its ID in all regions.")
	p.press("#view button.danger")
	p.confirm("Deleted the job.")
	ams[0].expect("GET", "/jobs/"+id, "job not found")

	p.press("[role=switch]")
	p.visit("#/jobs?key_prefix=old-")
	p.see("in all regions", "key old-")
	p.act("Delete jobs", "This affects 220 jobs in all regions.", "It leaves 3 more")
	p.inspect("delete-jobs", "#/jobs?key_prefix=old-")
	p.confirm("220 jobs deleted in all regions.")
	if left := ord[0].count(client.Query{}); left != 4 {
		t.Errorf("%d jobs are left, want 3 unfinished ones and 1 outside the filter", left)
	}

	ams[0].startBatch("llm", http.MethodPost, 1)
	ams[1].expect("GET", "/batches", `"id":"batch_`)
	p.visit("#/batches")
	p.see("this page has those of this region", "No batches yet")
}
