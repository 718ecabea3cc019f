package replay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// openAt returns a socket that was cut, and whose backend connection is at holder.
func (w *world) openAt(holder *nodetest.Node) *tab {
	for i := 0; ; i++ {
		b := w.open(holder, visit{id: uuid(i)}).expect("connected").say("one")
		b.conn.CloseNow()
		time.Sleep(time.Second)
		if holder.Gauge("aquifer_websocket_held") > 0 {
			return b
		}
	}
}

func (b *tab) expectRetry() {
	b.t.Helper()
	if got := b.next(); !strings.HasPrefix(got, "error") || strings.Contains(got, "replay_gap") {
		b.t.Fatalf("got %q, want a temporary error", got)
	}
}

func TestPageGetsItsMessagesFromANodeThatRestartsAtOnce(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		b := w.openAt(nodes[1]).resume(nodes[1]).expect("connected")
		b.send("count 2")
		time.Sleep(100 * time.Millisecond)
		b.conn.CloseNow()
		time.Sleep(5 * time.Second)
		nodes[1].Kill(nodetest.ProcessDeath)
		time.AfterFunc(2*time.Second, nodes[1].Start)
		b.resume(nodes[0]).follow(1, 2).expect("loss recording_interrupted 0")
	})
}

func TestSocketClosesOnceItsNodeIsKnownToBeDead(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		fixture.RunCluster(t, provider, 3, func(t *testing.T, c *fixture.Cluster) {
			runIn(t, c.Fleet, func(w *world) {
				time.Sleep(15 * time.Second)
				b := w.openAt(c.Nodes[1])
				c.Nodes[1].Kill(nodetest.ProcessDeath)
				start := time.Now()
				b.resume(c.Nodes[0]).expect("error replay_gap 0")
				if took := time.Since(start); took > 4*time.Second {
					t.Errorf("the socket closed after %v", took)
				}
				time.Sleep(40 * time.Second) // gossip has dropped the member
				b.resume(c.Nodes[2]).expect("error replay_gap 0")
				time.Sleep(30 * time.Second) // its holder has taken over
				b.resume(c.Nodes[2]).expect("loss recording_interrupted 0")
			})
		}, site())
	}
}

func TestSocketClosesForADeadMemberOfAnotherRegion(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad-1"}, site(), func(t *testing.T, g *fixture.Regional) {
		runIn(t, g.Fleet, func(w *world) {
			time.Sleep(15 * time.Second)
			b := w.openAt(g.Nodes["ord-2"])
			g.Nodes["ord-2"].Kill(nodetest.ProcessDeath)
			b.resume(g.Nodes["iad-1"]).expectRetry()
			time.Sleep(3 * time.Second)
			b.resume(g.Nodes["iad-1"]).expect("error replay_gap 0")
		})
	})
}

func TestSocketOutlastsAMemberThatIsBrieflyUnreachable(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		b := w.openAt(nodes[1])
		w.Net.Cut(nodes[0].Machine, nodes[1].Machine)
		for range 5 {
			b.resume(nodes[0]).expectRetry()
			time.Sleep(3 * time.Second)
		}
		w.Net.Heal(nodes[0].Machine, nodes[1].Machine)
		time.Sleep(5 * time.Second)
		b.resume(nodes[0]).expect("connected").say("two")
	})
}
