// Package copies_test tests clusters whose members keep each other's copies.
package copies_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// takeoverTime is longer than a takeover needs with the default settings.
const takeoverTime = 75 * time.Second

// world is a cluster in which ward owns the user's jobs. third is nil in a cluster of two.
type world struct {
	*fixture.Cluster
	t                   *testing.T
	ward, holder, third *nodetest.Node
	user                string
}

func run(t *testing.T, provider string, size int, play func(w *world), edit ...func(*node.Config)) {
	t.Helper()
	fixture.RunCluster(t, provider, size, func(t *testing.T, c *fixture.Cluster) {
		w := &world{Cluster: c, t: t, ward: c.Nodes[0]}
		w.awaitCopied(c.Nodes...)
		time.Sleep(2 * time.Second) // the members have reported to each other
		for _, n := range c.Nodes[1:] {
			if n.Name == w.status(w.ward).Holder {
				w.holder = n
			} else {
				w.third = n
			}
		}
		w.user = c.TenantOf(w.ward)
		play(w)
	}, edit...)
}

func (w *world) ctx() context.Context { return w.t.Context() }

func (w *world) status(n *nodetest.Node) client.Replication {
	w.t.Helper()
	h, err := n.Client().Health(w.ctx())
	if err != nil {
		w.t.Fatal(err)
	}
	return *h.Replication
}

func (w *world) awaitCopied(nodes ...*nodetest.Node) {
	w.t.Helper()
	for _, n := range nodes {
		w.Until(time.Minute, n.Name+" has copied everything", func() bool {
			s := w.status(n)
			return s.State == "ok" && s.JobsWithoutCopy == 0 && s.JobsToAdopt == 0
		})
	}
}

// job returns a job without a webhook, whose path and idempotency key are its name.
func (w *world) job(name string, edit ...func(*client.Submission)) client.Submission {
	s := client.Submission{UserID: w.user, IdempotentKey: name, Method: "POST", URL: w.Target.URL("/" + name)}
	for _, f := range edit {
		f(&s)
	}
	return s
}

// submit submits a job at the ward, and checks that it has a copy.
func (w *world) submit(s client.Submission) string {
	w.t.Helper()
	got, err := w.ward.Client().Submit(w.ctx(), s)
	if err != nil || got.Durability != "replicated" {
		w.t.Fatalf("job %s: got %+v, %v", s.IdempotentKey, got, err)
	}
	return got.JobID
}

// backlog submits jobs that are due after a delay, and returns their IDs.
func (w *world) backlog(n int, delay time.Duration) (ids []string) {
	w.t.Helper()
	for i := range n {
		ids = append(ids, w.submit(w.job(fmt.Sprint("job-", i), fixture.DelayedBy(delay))))
	}
	return ids
}

// finish submits a job and waits until its copy has its outcome.
func (w *world) finish(s client.Submission) string {
	w.t.Helper()
	id := w.submit(s)
	w.Until(time.Minute, "the job has ended", func() bool { return w.get(w.ward, id).Status.Ended() })
	time.Sleep(2 * time.Second)
	return id
}

func (w *world) get(n *nodetest.Node, id string) client.Job {
	w.t.Helper()
	got, err := n.Client().Get(w.ctx(), id)
	if err != nil {
		w.t.Fatalf("job %s at %s: %v", id, n.Name, err)
	}
	return got
}

func (w *world) wantStatus(n *nodetest.Node, want job.Status, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		if got := w.get(n, id).Status; got != want {
			w.t.Fatalf("job %s is %s at %s, want %s", id, got, n.Name, want)
		}
	}
}

func (w *world) wantDuplicate(n *nodetest.Node, s client.Submission, id string) {
	w.t.Helper()
	if got, err := n.Client().Submit(w.ctx(), s); err != nil || !got.Duplicate || got.JobID != id {
		w.t.Errorf("the repeat at %s got %+v, %v; want the job %s", n.Name, got, err, id)
	}
}

// paths returns the paths that the target has got, in order.
func (w *world) paths() (all []string) {
	for _, r := range w.Target.Requests() {
		all = append(all, strings.TrimPrefix(r.Path, "/"))
	}
	return all
}

// wantRuns checks that so many jobs have run, each once.
func (w *world) wantRuns(want int) {
	w.t.Helper()
	all := w.paths()
	if distinct := slices.Compact(slices.Sorted(slices.Values(all))); len(all) != want || len(distinct) != want {
		w.t.Fatalf("the target got %d requests for %d jobs, want %d", len(all), len(distinct), want)
	}
}

func (w *world) start(nodes ...*nodetest.Node) {
	w.t.Helper()
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		w.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(w.ctx()) == nil })
	}
}

// wipe ends a node's process, and replaces its disk.
func wipe(n *nodetest.Node) {
	n.Kill(nodetest.ProcessDeath)
	n.Disk = nodetest.NewDisk()
}

// faults returns the faults of the fleet's health at a node, as one text.
func (w *world) faults(n *nodetest.Node) string {
	w.t.Helper()
	h, err := n.Client().FleetHealth(w.ctx())
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.Join(h.Faults, "\n")
}

func (w *world) wantHeld(n *nodetest.Node, want float64) {
	w.t.Helper()
	if got := n.Gauge("aquifer_replication_held_copies"); got != want {
		w.t.Errorf("%s holds %v copies, want %v", n.Name, got, want)
	}
}

func ordered(s *client.Submission) { s.OrderKey = "order" }

func noRetry(s *client.Submission) { s.MaxRetries = new(0) }

func withBody(size int) func(*client.Submission) {
	return func(s *client.Submission) { s.Body = []byte(strings.Repeat("x", size)) }
}
