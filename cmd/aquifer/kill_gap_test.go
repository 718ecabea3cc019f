//go:build crashpoints || lint

package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// gap is a point between two steps of a job at which the process is killed.
type gap struct {
	name string
	// point is the crash point at which the process kills itself. If it is empty, the target or the receiver kills the process during
	// a request.
	point     crashpoint.Point
	receiving bool // the receiver kills it, not the target
	// want is the expected outcome if the node has only one job.
	want story
}

// story is the outcome of one job.
type story struct {
	attempts   string // the status or error class of each attempt, as the API shows it
	calls      string // numbers of the attempts that reached the target
	deliveries int    // that reached the receiver
}

func gaps() []gap {
	return []gap{
		{name: "stored", point: crashpoint.Stored, want: story{"crashed_worker 200", "2", 1}}, // the target had capacity
		{name: "begun", point: crashpoint.Begun, want: story{"crashed_worker 200", "2", 1}},
		{name: "asked", want: story{"crashed_worker 200", "1 2", 1}},
		{name: "answered", point: crashpoint.Answered, want: story{"crashed_worker 200", "1 2", 1}},
		{name: "recorded", point: crashpoint.Recorded, want: story{"200", "1", 1}},
		{name: "receiving", receiving: true, want: story{"200", "1", 2}},
		{name: "delivered", point: crashpoint.Delivered, want: story{"200", "1", 2}},
		{name: "settled", point: crashpoint.Settled, want: story{"200", "1", 1}},
	}
}

func TestKillGapsAreAllThereAre(t *testing.T) {
	known := map[crashpoint.Point]bool{}
	for _, g := range gaps() {
		known[g.point] = true
	}
	for _, k := range redriveKinds() {
		known[k.point] = true
	}
	for _, p := range crashpoint.Points() {
		if !known[p] {
			t.Errorf("no test covers crash point %s", p)
		}
	}
}

// TestKillEachGap kills the process in each gap, in both durability modes. It does so once with a single job, which has exactly one
// correct outcome, and several times under load.
func TestKillEachGap(t *testing.T) {
	for _, m := range modes() {
		for _, g := range gaps() {
			t.Run(fmt.Sprintf("%s/%s/alone", m.name, g.name), func(t *testing.T) { crashWithOneJob(t, m, g) })
			if testing.Short() {
				continue // the kills under load take most of the time
			}
			for _, n := range []int{2, 9, 20} {
				t.Run(fmt.Sprintf("%s/%s/%d", m.name, g.name, n), func(t *testing.T) { crashUnderLoad(t, m, g, n) })
			}
		}
	}
}

// startCrashingNode starts a node that dies the nth time it reaches the gap.
func startCrashingNode(t *testing.T, w *world, m mode, g gap, n int) *restartableNode {
	t.Helper()
	l := newRestartableNode(t, t.TempDir(), fastTargets, m.setting)
	if g.point != "" {
		l.begin(fmt.Sprintf("AQUIFER_CRASH_AT=%s:%d", g.point, n))
		return l
	}
	var passes atomic.Int64
	w.setHook(func(r *http.Request, delivery bool) {
		if delivery == g.receiving && passes.Add(1) == int64(n) {
			_ = syscall.Kill(int(l.pid.Load()), syscall.SIGKILL) // the test waits for the exit
			<-r.Context().Done()
		}
	})
	l.begin()
	return l
}

func crashWithOneJob(t *testing.T, m mode, g gap) {
	w := newWorld(t)
	l := startCrashingNode(t, w, m, g, 1)
	c := l.client()
	o := newTestJob(w, "alone", "k", "/fast", "/fast")
	placed := make(chan error, 1)
	go func() { placed <- o.submit(t.Context(), c) }()
	l.died()
	l.begin()
	if err := <-placed; err != nil {
		t.Fatal(err)
	}
	if g.point == crashpoint.Stored && !o.duplicate {
		t.Error("the stored job is missing")
	}
	h := finish(t, l, w, c, []*testJob{o}, 1)
	if got := storyOf(h[0]); got != g.want {
		t.Errorf("ended as %+v, want %+v", got, g.want)
	}
}

func storyOf(h *history) story {
	var attempts, calls []string
	for _, a := range h.job.Attempts {
		if a.Error != "" {
			attempts = append(attempts, string(a.Error))
		} else {
			attempts = append(attempts, fmt.Sprint(a.ResponseStatus))
		}
	}
	for _, c := range h.calls {
		calls = append(calls, fmt.Sprint(c.attempt))
	}
	return story{strings.Join(attempts, " "), strings.Join(calls, " "), len(h.deliveries)}
}

func crashUnderLoad(t *testing.T, m mode, g gap, n int) {
	const clients, each = 4, 8
	w := newWorld(t)
	l := startCrashingNode(t, w, m, g, n)
	c := l.client()
	var orders []*testJob
	var placing sync.WaitGroup
	for user := range clients {
		var mine []*testJob
		for k := range each {
			mine = append(mine, newTestJob(w, fmt.Sprint("user", user), fmt.Sprint("k", k), "/fast", "/fast"))
		}
		orders = append(orders, mine...)
		placing.Go(func() { submitAll(t, c, mine) })
	}
	l.died()
	l.begin()
	placing.Wait()
	finish(t, l, w, c, orders, 1)
}

// submitAll submits one job after another.
func submitAll(t *testing.T, c *client.Client, orders []*testJob) {
	for _, o := range orders {
		if err := o.submit(t.Context(), c); err != nil {
			t.Errorf("%s of %s: %v", o.IdempotentKey, o.UserID, err)
			return
		}
	}
}

// finish waits for all jobs to finish, checks each outcome and stops the node.
func finish(t *testing.T, l *restartableNode, w *world, c *client.Client, orders []*testJob, kills int) []*history {
	t.Helper()
	known := map[string]*history{}
	var all []*history
	for _, o := range orders {
		h := &history{testJob: o, kills: kills}
		if o.id != "" {
			h.job = o.settle(t, c, patience)
		}
		known[o.id] = h
		all = append(all, h)
	}
	if len(known) != len(all) {
		t.Errorf("%d orders became %d jobs", len(all), len(known))
	}
	nothingLeft(t, c)
	l.stop()
	for _, h := range all {
		h.calls, h.deliveries = w.of(h.id)
		for _, fault := range h.faults() {
			t.Errorf("job %s, %s of %s: %s", h.id, h.IdempotentKey, h.UserID, fault)
		}
	}
	for _, id := range w.ids() {
		if known[id] == nil {
			t.Errorf("job %q was never acknowledged, and its key was", id)
		}
	}
	return all
}

// nothingLeft checks that the node has no unfinished work.
func nothingLeft(t *testing.T, c *client.Client) {
	t.Helper()
	health, err := c.Health(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if health.Queues.Backlog != 0 || health.Queues.Active != 0 {
		t.Errorf("queues after the end: %+v", health.Queues)
	}
	for _, q := range []client.Query{{Status: "queued"}, {Webhook: "pending"}} {
		for j, err := range c.List(t.Context(), q) {
			if err != nil {
				t.Fatal(err)
			}
			t.Errorf("job %s is %s with webhook %s after the end", j.JobID, j.Status, j.Webhook.State)
		}
	}
}
