package transcripts_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// split starts sessions on both sides of a partition. Each node appends n messages to each, and last does so last.
func (w *world) split(first, last *nodetest.Node, n int, sessions ...string) (ids []string) {
	w.Net.Cut(first.Machine, last.Machine)
	for _, side := range []*nodetest.Node{first, last} {
		for i := range n {
			ids = append(ids, fmt.Sprint(side.Name, i))
			for _, session := range sessions {
				w.append(side, session, ids[len(ids)-1], http.StatusCreated)
			}
		}
		time.Sleep(time.Second)
	}
	w.Net.Heal(first.Machine, last.Machine)
	return ids
}

// awaitMembers waits until the nodes reach each other again. A node that stops earlier keeps its transcripts.
func (w *world) awaitMembers(nodes ...*nodetest.Node) {
	w.t.Helper()
	for _, n := range nodes {
		w.Until(time.Minute, "no member is pruned", func() bool { return n.Gauge("aquifer_cluster_pruned_members") == 0 })
	}
}

// expectMessages checks that a session's export has each message once.
func (w *world) expectMessages(n *nodetest.Node, session string, ids []string) {
	w.t.Helper()
	export := w.call(n, "GET /websocket/transcript?session_id="+session, "", http.StatusOK, "")
	for _, id := range ids {
		if count := strings.Count(export, `"append:`+id+`"`); count != 1 {
			w.t.Errorf("%s at %s has the message %s %d times", session, n.Name, id, count)
			return
		}
	}
}

func TestNodeThatStopsAfterAPartitionHandsOffTheMessagesOfBothSides(t *testing.T) {
	for stops, name := range []string{"its transcripts are older", "its transcripts are newer"} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				nodes := w.cluster("static", "", "a", "b")
				sessions := []string{w.chatOf("s", "a", "b").id, w.chatOf("s", "b", "a").id}
				ids := w.split(nodes[0], nodes[1], 3, sessions...)
				w.awaitMembers(nodes...)
				nodes[stops].Stop()
				for _, session := range sessions {
					w.expectMessages(nodes[1-stops], session, ids)
				}
			})
		})
	}
}

func TestNodesThatStopTogetherMergeThreeTranscripts(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b", "c")
		var sessions []string
		for i := range 20 {
			sessions = append(sessions, fmt.Sprint("s", i))
		}
		eachPair := func(do func(a, b *nodetest.Machine)) {
			for i, n := range nodes {
				do(n.Machine, nodes[(i+1)%3].Machine)
			}
		}
		eachPair(w.Net.Cut)
		for round := range nodes {
			for i, session := range sessions { // each node has the last of some sessions
				n := nodes[(i+round)%3]
				w.append(n, session, n.Name, http.StatusCreated)
			}
			time.Sleep(time.Second)
		}
		eachPair(w.Net.Heal)
		w.awaitMembers(nodes...)
		began := time.Now()
		nodes[0].Leave()
		nodes[1].Stop()
		nodes[0].Left(began)
		for _, session := range sessions {
			w.expectMessages(nodes[2], session, []string{"a", "b", "c"})
		}
	})
}

// At this latency, copying one side takes many times as long as a pass may.
func TestDrainAfterAPartitionCopiesLongTranscripts(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		for _, pair := range [][2]*nodetest.Node{{ams, iad}, {iad, ams}} {
			w.Net.SetPath(pair[0].Machine, pair[1].Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		}
		ids := w.split(iad, ams, 120, "s")
		w.Until(2*time.Minute, "the drain is done", func() bool {
			move, err := iad.Client().DrainRegion(t.Context(), "ams", false)
			return err == nil && move.Done
		})
		ams.Kill(nodetest.ProcessDeath)
		w.expectMessages(iad, "s", ids)
	})
}

func TestSplitTranscriptThatCannotBeCopiedStaysUntilItsNodeReturns(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		a, b := nodes[0], nodes[1]
		ids := w.split(b, a, 3, "s")
		a.Kill(nodetest.ProcessDeath)
		a.Configure(func(c *node.Config) { c.DBMaxBytes = 1 }) // so it cannot take the messages of b
		a.Start()
		time.Sleep(10 * time.Second)
		a.Stop()
		w.expectMessages(b, "s", ids[:3])
		a.Configure(func(c *node.Config) { c.DBMaxBytes = 1 << 30 })
		a.Start()
		time.Sleep(30 * time.Second)
		w.expectMessages(b, "s", ids)
	})
}
