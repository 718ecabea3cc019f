// Package returning_test tests nodes that start on a store with unfinished jobs: after a crash, under a new ID, or as a clone.
package returning_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// world is a cluster of a and b, with a target that takes 10 s and responds with the number of the request.
type world struct {
	*nodetest.Fleet
	t        *testing.T
	provider string
	a, b     *nodetest.Node
	target   *nodetest.Server
	hooks    *nodetest.Receiver
	orderKey string
	user     string // owned by a
	mode     string // of replication
}

func run(t *testing.T, provider string, play func(t *testing.T, w *world)) {
	runIn(t, "auto", provider, play)
}

// runWithoutCopies is run for what the nodes do when a job has no copy.
func runWithoutCopies(t *testing.T, provider string, play func(t *testing.T, w *world)) {
	runIn(t, "off", provider, play)
}

func runIn(t *testing.T, mode, provider string, play func(t *testing.T, w *world)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w := &world{Fleet: f, t: t, provider: provider, mode: mode, target: f.Target("api.test"), hooks: f.Receiver("hooks.test")}
		w.target.Answer(func(r nodetest.Request) nodetest.Reply { return nodetest.Text(fmt.Sprint(r.N)).Late(10 * time.Second) })
		w.a, w.b = w.member("a"), w.member("b")
		w.start(w.a, w.b)
		for i := 0; w.user == ""; i++ {
			if o, _ := w.a.Client().Owner(t.Context(), fmt.Sprint(i)); o.ID == "a" {
				w.user = fmt.Sprint(i)
			}
		}
		play(t, w)
	})
}

func (w *world) member(id string) *nodetest.Node {
	gossip := func(id string) string { return w.Net.Machine(id+".test").Addr().String() + ":7946" }
	return w.NewNode(id, func(c *node.Config) {
		c.Replication.Mode = cmp.Or(w.mode, c.Replication.Mode)
		m := &c.Cluster
		m.Enabled, m.Provider, m.SelfAddr, m.PeerSecret = true, w.provider, "http://"+id+".test", []string{"a secret of all the nodes"}
		if w.provider == "gossip" {
			m.GossipAdvertise, m.Join = gossip(id), []string{gossip("a"), gossip("b")}
		} else {
			m.Members = []string{"a=http://a.test", "b=http://b.test"}
		}
	})
}

func (w *world) start(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		w.Until(time.Minute, n.Name+" is ready", func() bool { return n.Client().Ready(w.t.Context()) == nil })
	}
	time.Sleep(time.Second)
}

// clone kills a, and returns a new member with a copy of its disk.
func (w *world) clone() *nodetest.Node {
	w.a.Kill(nodetest.ProcessDeath)
	c := w.member("c")
	if _, err := vfs.Clone(w.a.Disk.FS(), c.Disk.FS(), "/data", "/data"); err != nil {
		w.t.Fatal(err)
	}
	return c
}

func (w *world) submit(n *nodetest.Node, key, body string, delay time.Duration) (id string) {
	w.Until(time.Minute, "the job is accepted", func() bool {
		got, err := n.Client().Submit(w.t.Context(), client.Submission{
			UserID: w.user, IdempotentKey: key, Method: "POST", URL: w.target.URL("/" + key), Body: []byte(body),
			WebhookURL: w.hooks.URL("/"), DelayMS: delay.Milliseconds(), OrderKey: w.orderKey,
		})
		id = got.JobID
		return err == nil
	})
	time.Sleep(time.Second)
	return id
}

// acceptTwice submits a key to a, kills a, and submits the key to b with the given body. The first body is empty.
func (w *world) acceptTwice(body string, delay time.Duration) (first, second string) {
	first = w.submit(w.a, "k", "", delay)
	w.a.Kill(nodetest.ProcessDeath)
	return first, w.submit(w.b, "k", body, delay)
}

// result waits until a job has completed and sent its webhook, and returns the response body.
func (w *world) result(n *nodetest.Node, id string) string {
	w.t.Helper()
	var got client.Job
	w.Until(2*time.Minute, "job "+id+" has completed", func() bool {
		got, _ = n.Client().Get(w.t.Context(), id)
		return got.Status == job.Completed && len(w.hooks.Of(id)) > 0
	})
	return got.Result.Body
}

// wantRuns waits until all delays are over, and checks the number of requests at the target.
func (w *world) wantRuns(want int) {
	w.t.Helper()
	time.Sleep(time.Minute)
	if got := len(w.target.Requests()); got != want {
		w.t.Errorf("the target got %d requests, want %d", got, want)
	}
}

func (w *world) wantHeld(n *nodetest.Node, want float64) {
	w.t.Helper()
	if got := n.Gauge("aquifer_held_jobs"); got != want {
		w.t.Errorf("%s holds %v jobs, want %v", n.Name, got, want)
	}
}

func (w *world) post(n *nodetest.Node, path string) {
	w.t.Helper()
	resp, err := (&http.Client{Transport: w.Transport("operator.test")}).Post(n.URL()+path, "", nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		w.t.Fatalf("POST %s: %v, %v", path, resp, err)
	}
	resp.Body.Close()
}

func (w *world) cancel(n *nodetest.Node, id string) int {
	w.t.Helper()
	_, err := n.Client().Cancel(w.t.Context(), id)
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Status
	} else if err != nil {
		w.t.Fatal(err)
	}
	return http.StatusOK
}
