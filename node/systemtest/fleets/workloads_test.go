package fleets

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// The workloads, as they appear in keys. Those of pages and /proxy are named after their events.
const (
	plainJobs     = "job"
	delayedJobs   = "delayed"
	cancelledJobs = "cancelled"
	meteredJobs   = "metered" // bursts at a shared limit
	backlogJobs   = "backlog"
	sessions      = "session"
	inboxes       = "inbox"
)

// orderKeys are also the names of their workloads.
var orderKeys = []string{"order0", "order1", "order2"}

const (
	jobDelay    = 15 // seconds
	burstSize   = 30
	backlogSize = 120 // for each node, which needs four minutes for them
)

// The queries that set how a backend treats a request.
const (
	quickWork  = "takes=0.05"
	mediumWork = "takes=0.3"
	flakyWork  = "takes=0.3&flaky"
	longWork   = "takes=3"
)

// startClients starts a region's load. The intervals have no common divisor, so that requests meet a fault in every phase.
func (w *world) startClients(region string) {
	every := func(interval float64, count int, workload string, do func(task)) {
		w.clients.Go(func() {
			for first := 0; !w.over.Load(); first += count {
				for i := range count {
					if n := first + i; n%4 == 0 || !w.lull.Load() || workload == meteredJobs {
						w.clients.Go(func() { do(w.newTask(newKey(region, workload, n))) })
					}
				}
				sleep(interval)
			}
		})
	}
	every(0.53, 1, plainJobs, task.submitPlain)
	every(3.1, 1, delayedJobs, task.submitDelayed)
	every(2.3, 1, cancelledJobs, task.submitAndCancel)
	every(trial, burstSize, meteredJobs, task.submitMetered)
	every(0.97, 1, string(proxyPost), func(t task) { t.proxy(proxyPost, "POST") })
	every(1.93, 1, string(proxyGet), func(t task) { t.proxy(proxyGet, "GET") })
	every(0.47, 1, string(pageGet), func(t task) { t.browse(pageGet, "GET") })
	every(0.89, 1, string(pagePost), func(t task) { t.browse(pagePost, "POST") })
	every(2.9, 1, pausedJobs, task.submitPaused)
	every(3.7, 1, filteredJobs, task.submitFiltered)
	every(2.1, 1, deletedJobs, task.submitAndDelete)
	every(4.3, 1, inboxes, task.useInbox)
	every(5.9, 1, questions, task.askQuestion)
	every(13.3, 1, string(cancelFilter), task.cancelByFilter)
	w.clients.Go(w.newTask(newKey(region, string(pause), 0)).pauseAndResume)
	if w.hasBacklog() && region == w.regions[0] {
		for i := range backlogSize * w.sizes[region] {
			w.clients.Go(w.newTask(newKey(region, backlogJobs, i)).joinBacklog)
		}
	}
	for i, orderKey := range orderKeys {
		w.clients.Go(func() { w.submitInOrder(region, orderKey) })
		w.clients.Go(w.newTask(newKey(region, sessions, i)).converse)
	}
}

type jobRequest struct {
	User     string `json:"user_id"`
	Key      key    `json:"idempotent_key"`
	Method   string `json:"method"`
	URL      string `json:"url"`
	Webhook  string `json:"webhook_url,omitempty"`
	DelayMS  int    `json:"delay_ms,omitempty"`
	OrderKey string `json:"order_key,omitempty"`
	Group    string `json:"group,omitempty"`
	After    string `json:"after,omitempty"`
}

// newJob returns a job of one of twenty regular users, or sometimes of a new one.
func (t task) newJob(target, work string) jobRequest {
	return jobRequest{
		User: fmt.Sprint(t.key.region(), t.rand.IntN(pick(t.rand, 20, 20, 20, 20, 1_000_000))), Key: t.key, Method: "POST",
		URL: fmt.Sprintf("http://%s.test/?key=%s&%s", target, t.key, work), Webhook: "http://hooks.test/?key=" + string(t.key),
	}
}

// submit returns the ID of the job, or "" if the load ended before a node acknowledged it.
func (t task) submit(kind eventKind, j jobRequest) string {
	return t.sendWithRetries(request{kind: kind, method: "POST", path: "/jobs", body: must(json.Marshal(j))}).id
}

func (t task) submitPlain() {
	j := t.newJob("api", pick(t.rand, quickWork, quickWork, mediumWork, flakyWork, longWork))
	habit := pick(t.rand, lookup, resubmit, "", "")
	id := t.submit(submit, j)
	if id == "" {
		return
	}
	switch habit {
	case lookup:
		r := request{kind: lookup, method: "GET", path: "/jobs/" + id}
		if t.rand.IntN(2) == 0 {
			r = request{kind: lookup, method: "POST", path: waitPath, waitsFor: id}
			r.body = must(json.Marshal(map[string]any{"job_ids": []string{id}, "timeout_ms": 500}))
		}
		for _, wait := range []float64{0.2, 1, 4, 12} {
			sleep(wait)
			t.send(r)
		}
	case resubmit:
		sleep(pick(t.rand, 1.0, 5, 15))
		t.submit(resubmit, j)
	}
}

func (t task) submitDelayed() {
	j := t.newJob("api", quickWork)
	j.DelayMS = jobDelay * 1000
	t.submit(submit, j)
}

func (t task) submitAndCancel() {
	j := t.newJob("api", longWork)
	j.DelayMS = pick(t.rand, 1, 5000, 15000)
	if id := t.submit(submit, j); id != "" {
		sleep(10 * t.rand.Float64())
		t.sendWithRetries(request{kind: cancelJob, method: "POST", path: "/jobs/" + id + "/cancel"})
	}
}

// joinBacklog submits a job before the first fault. It later repeats or reads it, perhaps while it returns to its owner.
func (t task) joinBacklog() {
	j := t.newJob("backlog", quickWork)
	sleep(10 * t.rand.Float64())
	id := t.submit(submit, j)
	if sleep(70 * t.rand.Float64()); id != "" && t.rand.IntN(2) == 0 {
		t.send(request{kind: lookup, method: "GET", path: "/jobs/" + id})
	} else {
		t.submit(resubmit, j)
	}
}

func (t task) submitMetered() {
	j := t.newJob("metered", quickWork)
	j.Webhook = ""
	t.submit(submit, j)
}

func (w *world) submitInOrder(region, orderKey string) {
	for n := 0; !w.over.Load(); n++ {
		t := w.newTask(newKey(region, orderKey, n))
		j := t.newJob("api", pick(t.rand, quickWork, flakyWork, longWork))
		j.User, j.OrderKey = fmt.Sprint(region, orderKey, w.Seed), orderKey
		t.submit(ordered, j)
		sleep(pick(t.rand, 0.1, 0.1, 8))
	}
}

func (t task) proxy(kind eventKind, method string) {
	j := t.newJob("service", mediumWork)
	j.Method, j.Webhook = method, ""
	t.sendWithRetries(request{kind: kind, method: "POST", path: "/proxy", body: must(json.Marshal(j))})
}

func (t task) browse(kind eventKind, method string) {
	t.sendTo(t.balance(t.rand, t.key.region(), true), request{
		kind: kind, method: method, path: ":8088/page?takes=0.1&key=" + string(t.key), timeout: 30,
		header: http.Header{"X-Aqueduct-User-Id": {fmt.Sprint("visitor", t.rand.IntN(50))}},
	})
}
