// Package regions_test tests jobs that move between regions.
package regions_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// world is a fleet of three regions. iad is nearer to ams than ord is. The target takes a second.
type world struct {
	*nodetest.Fleet
	t             *testing.T
	ams, iad, ord []*nodetest.Node
	target        *nodetest.Server
	hooks         *nodetest.Receiver
}

// run plays a scene with so many nodes in ams and in iad. Other regions know only the first, as behind a load balancer.
func run(t *testing.T, size int, play func(t *testing.T, w *world), edit ...func(*node.Config)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w := &world{Fleet: f, t: t, target: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
		w.target.Reply(nodetest.Text("done").Late(time.Second))
		w.ams, w.iad, w.ord = w.region("ams", size, edit), w.region("iad", size, edit), w.region("ord", 1, edit)
		w.separate(w.ams, w.iad, 40*time.Millisecond)
		w.separate(w.ams, w.ord, 55*time.Millisecond)
		w.separate(w.iad, w.ord, 15*time.Millisecond)
		for _, n := range slices.Concat(w.ams, w.iad, w.ord) {
			n.Start()
		}
		time.Sleep(10 * time.Second)
		play(t, w)
	})
}

func (w *world) region(name string, size int, edit []func(*node.Config)) (nodes []*nodetest.Node) {
	var members []string
	for i := range size {
		members = append(members, fmt.Sprintf("%s-%d=http://%[1]s-%[2]d.test", name, i+1))
	}
	for _, member := range members {
		id, address, _ := strings.Cut(member, "=")
		base := func(c *node.Config) {
			c.Regions.Self, c.Regions.Static = name, []string{"ams=http://ams-1.test", "iad=http://iad-1.test", "ord=http://ord-1.test"}
			c.Cluster.PeerSecret = []string{"a secret of all the nodes"}
			c.Targets.Default.RPS, c.Targets.Default.MaxConcurrent = 100, 2
			c.Webhooks.Default.RPS = 100
			if size > 1 {
				c.Cluster.Enabled, c.Cluster.Provider, c.Cluster.SelfAddr, c.Cluster.Members = true, "static", address, members
			}
		}
		nodes = append(nodes, w.NewNode(id, append([]func(*node.Config){base}, edit...)...))
	}
	return nodes
}

func (w *world) separate(a, b []*nodetest.Node, oneWay time.Duration) {
	for _, x := range a {
		for _, y := range b {
			w.Net.SetPath(x.Machine, y.Machine, nodetest.Path{Latency: oneWay})
			w.Net.SetPath(y.Machine, x.Machine, nodetest.Path{Latency: oneWay})
		}
	}
}

// submit submits a job whose user, idempotency key and body are name.
func (w *world) submit(n *nodetest.Node, name string, edit ...func(*client.Submission)) string {
	w.t.Helper()
	s := client.Submission{UserID: name, IdempotentKey: name, Method: "POST", URL: w.target.URL("/"), Body: []byte(name), WebhookURL: w.hooks.URL("/")}
	for _, e := range edit {
		e(&s)
	}
	got, err := n.Client().Submit(w.t.Context(), s)
	if err != nil {
		w.t.Fatalf("submit %s at %s: %v", name, n.Name, err)
	}
	return got.JobID
}

func delayed(s *client.Submission) { s.DelayMS = 40_000 }

func ordered(s *client.Submission) { s.UserID, s.OrderKey = "user", "key" }

// drain drains ams, and returns once that is done or blocked.
func (w *world) drain(all bool) (move client.RegionMove) {
	w.t.Helper()
	w.Until(time.Minute, "the drain has ended", func() bool {
		var err error
		if move, err = w.ord[0].Client().DrainRegion(w.t.Context(), "ams", all); err != nil {
			w.t.Fatal(err)
		}
		return move.Done || move.Blocked
	})
	return move
}

// retire drains ams and kills its nodes.
func (w *world) retire() {
	w.t.Helper()
	if move := w.drain(false); !move.Done || move.To != "iad" {
		w.t.Fatalf("the drain ended with %+v", move)
	}
	for _, n := range w.ams {
		n.Kill(nodetest.ProcessDeath)
	}
}

// finish waits until jobs have completed and sent one webhook each. ord must then find them.
func (w *world) finish(ids ...string) {
	w.t.Helper()
	w.finishAs(job.Completed, ids...)
}

func (w *world) finishAs(want job.Status, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.Until(2*time.Minute, "job "+id+" has sent its webhook", func() bool { return len(w.hooks.Of(id)) > 0 })
		if got, err := w.ord[0].Client().Get(w.t.Context(), id); err != nil || got.Status != want || len(w.hooks.Of(id)) != 1 {
			w.t.Errorf("job %s is %s after %d webhooks: %v", id, got.Status, len(w.hooks.Of(id)), err)
		}
	}
}

// ran returns the names of the jobs that the target has received, in order.
func (w *world) ran() (names []string) {
	for _, r := range w.target.Requests() {
		names = append(names, string(r.Body))
	}
	return names
}

func (w *world) wantRuns(want int) {
	w.t.Helper()
	if got := w.ran(); len(got) != want {
		w.t.Errorf("the target got %v, want %d requests", got, want)
	}
}

// sender returns the ID of the node that has sent a request.
func sender(r nodetest.Request) string { return r.Header.Get("X-Aqueduct-Node-Id") }
