package fleet_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// heldRepeats is a cluster of two whose first node has crashed. That node has finished the job "done" of an order key,
// and has e1, which is delayed, e2 and e3.
type heldRepeats struct {
	*fixture.Cluster
	user, result string
}

func runHeldRepeats(t *testing.T, scene func(t *testing.T, r heldRepeats), edit ...func(*node.Config)) {
	t.Helper()
	play := func(t *testing.T, c *fixture.Cluster) {
		time.Sleep(3 * time.Second)
		r := heldRepeats{c, c.TenantOf(c.Nodes[0]), strings.Repeat("result ", 30_000)}
		r.Target.Reply(nodetest.Text(r.result))
		for _, key := range []string{"done", "e1", "e2", "e3"} {
			r.submit(r.Nodes[0], key)
		}
		time.Sleep(3 * time.Second)
		r.Nodes[0].Kill(nodetest.ProcessDeath)
		time.Sleep(3 * time.Second)
		scene(t, r)
	}
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) { fixture.RunCluster(t, provider, 2, play, append(edit, fixture.WithoutCopies)...) })
	}
}

func (r heldRepeats) submit(n *nodetest.Node, key string) string {
	s := client.Submission{
		UserID: r.user, IdempotentKey: key, OrderKey: "k", Method: "POST", URL: r.Target.URL("/work"), Body: []byte(key),
		WebhookURL: r.Receiver.URL("/hook"),
	}
	if key == "e1" {
		s.DelayMS = 30_000
	}
	return r.SubmitAt(n, s)
}

// want checks the target's requests, and that the repeat has the whole result.
func (r heldRepeats) want(at *nodetest.Node, repeat string, requests ...string) {
	r.T.Helper()
	time.Sleep(40 * time.Second) // less than an order key waits for an absent member
	var sent []string
	for _, q := range r.Target.Requests() {
		sent = append(sent, string(q.Body))
	}
	if !slices.Equal(sent, requests) {
		r.T.Errorf("the target got %v, want %v", sent, requests)
	}
	got, err := at.Client().Get(r.T.Context(), repeat)
	if err != nil || got.Result == nil {
		r.T.Fatalf("the repeat has no result: %v", err)
	}
	if got.Result.Body != r.result || got.ResponseStatus != 200 {
		r.T.Errorf("the repeat has %d bytes and the status %d", len(got.Result.Body), got.ResponseStatus)
	}
	if hooks := r.Receiver.Of(repeat); len(hooks) != 1 || hooks[0].Message.Body != r.result {
		r.T.Errorf("the repeat has sent %d webhooks, want one with the whole result", len(hooks))
	}
}

func TestHeldRepeatGivesWayToAnOriginalThatIsHandedToItsNode(t *testing.T) {
	for _, key := range []string{"done", "e1", "e3"} {
		t.Run(key, func(t *testing.T) {
			runHeldRepeats(t, func(_ *testing.T, r heldRepeats) {
				repeat := r.submit(r.Nodes[1], key)
				r.submit(r.Nodes[1], "e4")
				r.Nodes[0].Start()
				time.Sleep(6 * time.Second)
				r.Nodes[0].Stop()
				r.want(r.Nodes[1], repeat, "done", "e1", "e2", "e3", "e4")
			})
		})
	}
}

func TestHeldRepeatMovesToTheNodeOfItsOriginal(t *testing.T) {
	runHeldRepeats(t, func(_ *testing.T, r heldRepeats) {
		repeat := r.submit(r.Nodes[1], "e2")
		r.submit(r.Nodes[1], "e4")
		r.Nodes[0].Start()
		time.Sleep(6 * time.Second)
		r.Nodes[1].Stop()
		r.want(r.Nodes[0], repeat, "done", "e1", "e2", "e3", "e4")
	})
}

func TestHeldRepeatGetsTheWholeResultFromAPeer(t *testing.T) {
	runHeldRepeats(t, func(_ *testing.T, r heldRepeats) {
		repeat := r.submit(r.Nodes[1], "done")
		r.Nodes[0].Start()
		r.want(r.Nodes[1], repeat, "done", "e1", "e2", "e3")
	})
}

func TestHeldRepeatSendsNoWebhookWithACutResult(t *testing.T) {
	runHeldRepeats(t, func(t *testing.T, r heldRepeats) {
		repeat := r.submit(r.Nodes[1], "done")
		r.Nodes[0].Start()
		time.Sleep(40 * time.Second)
		got, err := r.Nodes[1].Client().Get(t.Context(), repeat)
		if hooks := len(r.Receiver.Of(repeat)); err != nil || got.Result == nil || hooks != 0 {
			t.Errorf("the repeat is %s after %d webhooks: %v", got.Status, hooks, err)
		}
	}, func(c *node.Config) { c.ResultMaxBytes = 64 << 10 })
}
