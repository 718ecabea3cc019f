package transcripts_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestTranscriptLeavesAStoppingNodeAndReturns(t *testing.T) {
	eachProvider(t, func(_ *testing.T, w *world, nodes []*nodetest.Node) {
		a, b, c := nodes[0], nodes[1], nodes[2]
		chat := w.chatOf("old", "b", "c", "a")
		chat.talk(a)
		otherTab := chat.dial(a, http.StatusSwitchingProtocols)
		defer otherTab.CloseNow()
		b.Stop()
		chat.recordedBy(c, a)
		w.chatOf("new", "b", "c", "a").talk(a)
		time.Sleep(40 * time.Second)
		chat.talk(a, c)
		b.Start()
		time.Sleep(3 * time.Second)
		chat.talk(nodes...)
		time.Sleep(20 * time.Second)
		chat.recordedBy(b, a)
	})
}

func TestSessionIsFoundAfterANodeHasJoined(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes, chat := w.cluster("gossip", "", "a", "b"), w.chatOf("s", "c", "b", "a")
		chat.talk(nodes[0])
		otherTab := chat.dial(nodes[0], http.StatusSwitchingProtocols)
		defer otherTab.CloseNow()
		joined := w.Node("c", w.member("gossip", []string{"a", "b"}))
		time.Sleep(20 * time.Second)
		chat.recordedBy(nodes[1], joined)
	})
}

func TestDeadNodeWithoutCopiesCausesAWaitAndThenOneGap(t *testing.T) {
	eachProvider(t, func(_ *testing.T, w *world, nodes []*nodetest.Node) {
		a, b := nodes[0], nodes[1]
		lost, asleep, unrelated := w.chatOf("lost", "b", "c", "a"), w.chatOf("asleep", "b", "c", "a"), w.chatOf("unrelated", "c", "b", "a")
		lost.talk(a)
		asleep.talk(a)
		b.Kill(nodetest.PowerCut)
		lost.dial(a, http.StatusServiceUnavailable)
		w.chatOf("lost", "b", "c", "a").dial(a, http.StatusServiceUnavailable) // a reloaded page must not replace the transcript
		unrelated.talk(a, a)
		time.Sleep(160 * time.Second)
		lost.dial(a, http.StatusServiceUnavailable)
		time.Sleep(20 * time.Second)
		lost.dial(a, http.StatusConflict)
		w.chatOf("new", "b", "c", "a").talk(a)
		lost.cursor, lost.commands = "0-0", 0
		lost.talk(a)
		b.Start()
		for range 2 {
			time.Sleep(12 * time.Second)
			lost.talk(nodes...)
			asleep.talk(nodes...)
		}
	}, withoutCopies)
}

// The kills fall before, between and after the steps of a move, which are 100 ms apart.
func TestCrashDuringAMoveLosesNothing(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes, chat := w.cluster("static", "", "a", "b"), w.chatOf("s", "a", "b")
		w.Net.SetPath(nodes[0].Machine, nodes[1].Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		w.Net.SetPath(nodes[1].Machine, nodes[0].Machine, nodetest.Path{Latency: 100 * time.Millisecond})
		for delay := 350 * time.Millisecond; delay < 900*time.Millisecond; delay += 100 * time.Millisecond {
			chat.recordedBy(nodes[0], nodes[1])
			nodes[0].Leave()
			time.Sleep(delay)
			for _, n := range nodes {
				n.Kill(nodetest.PowerCut)
			}
			for _, n := range nodes {
				n.Start()
			}
			time.Sleep(5 * time.Second)
			chat.talk(nodes...)
			time.Sleep(20 * time.Second)
		}
	})
}

func TestSessionsFollowADrainedRegionAndItsReturn(t *testing.T) {
	for size := 1; size <= 2; size++ {
		run(t, func(t *testing.T, w *world) {
			ams, iad := w.cluster("static", "ams", []string{"ams", "ams2"}[:size]...), w.cluster("static", "iad", []string{"iad", "iad2"}[:size]...)
			chat := w.chatOf("s", "iad2", "iad")
			chat.talk(ams[0], iad[0])
			otherTab := chat.dial(ams[0], http.StatusSwitchingProtocols)
			defer otherTab.CloseNow()
			w.Until(30*time.Second, "the drain is done", func() bool {
				move, err := iad[0].Client().DrainRegion(t.Context(), "ams", false)
				return err == nil && move.Done
			})
			w.chatOf("new", "iad", "iad2").recordedBy(iad[0], ams[0])
			for _, n := range ams {
				n.Kill(nodetest.ProcessDeath)
			}
			chat.talk(iad...)
			for _, n := range ams {
				n.Start()
			}
			time.Sleep(10 * time.Second)
			if err := iad[0].Client().ResumeRegion(t.Context(), "ams"); err != nil {
				t.Fatal(err)
			}
			chat.talk(ams...)
		})
	}
}

func TestDrainReportsARegionThatTakesNoTranscripts(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.cluster("static", "ams", "ams")[0], w.cluster("static", "iad", "iad")[0]
		iad.Stop()
		iad.Configure(func(c *node.Config) { c.WebSocket.Enabled = false })
		iad.Start()
		chat := w.chatOf("s")
		chat.talk(ams)
		w.Until(30*time.Second, "the drain is blocked", func() bool {
			move, _ := iad.Client().DrainRegion(t.Context(), "ams", false)
			return move.Blocked && strings.Contains(move.Obstacles[0], "transcripts")
		})
		chat.talk(ams)
	})
}

func TestTranscriptsAvoidAPeerWhoseDiskIsFull(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes, chat := w.cluster("static", "", "a", "b", "c"), w.chatOf("old", "b", "c", "a")
		a, b, c := nodes[0], nodes[1], nodes[2]
		chat.talk(a)
		c.Stop()
		c.Configure(func(c *node.Config) { c.DBMaxBytes = 1 })
		c.Start()
		time.Sleep(10 * time.Second)
		b.Stop()
		chat.recordedBy(a, a)
		w.chatOf("new", "c", "b", "a").recordedBy(a, a)
		chat.recordedBy(a, c)
	})
}

func TestReloadedPageWaitsForATranscriptThatHasLeftItsHome(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes, chat := w.cluster("static", "", "a", "b"), w.chatOf("s", "a", "b")
		chat.talk(nodes[0])
		nodes[0].Stop()
		nodes[1].Stop()
		time.Sleep(10 * time.Minute)
		nodes[0].Start()
		time.Sleep(10 * time.Second)
		w.chatOf("new", "a", "b").talk(nodes[0])
		w.chatOf("s", "a", "b").dial(nodes[0], http.StatusServiceUnavailable)
		nodes[1].Start()
		time.Sleep(3 * time.Second)
		chat.talk(nodes...)
	})
}

func TestDrainKeepsTheTranscriptInWhichTheSessionWentOn(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.cluster("static", "ams", "ams")[0], w.cluster("static", "iad", "iad")[0]
		stays, moves := w.chatOf("stays"), w.chatOf("moves")
		stays.talk(iad)
		w.chatOf("stays").talk(ams)
		stays.talk(iad)
		moves.talk(ams)
		conn := w.chatOf("moves").dial(iad, http.StatusSwitchingProtocols)
		time.Sleep(time.Second) // a backend connection that is abandoned while it opens counts as lost
		conn.Close(websocket.StatusGoingAway, "")
		w.Until(30*time.Second, "the drain is done", func() bool {
			move, err := iad.Client().DrainRegion(t.Context(), "ams", false)
			return err == nil && move.Done
		})
		stays.talk(iad)
		moves.talk(iad)
	})
}

func TestCredentialsMoveWithTheirTranscript(t *testing.T) {
	// check plays a move from one node to another.
	check := func(c *chat, from, to *nodetest.Node, move func()) {
		c.token = "ada"
		c.talk(from)
		move()
		c.token = "unchecked"
		c.dial(to, http.StatusServiceUnavailable)
		c.token = "ada"
		start := time.Now()
		c.dial(to, http.StatusSwitchingProtocols).Close(websocket.StatusGoingAway, "")
		if took := time.Since(start); took >= 250*time.Millisecond {
			c.t.Errorf("the handshake took %v, like one that asks the backend", took)
		}
		time.Sleep(5 * time.Second)
		c.token = "renewed"
		c.talk(to)
	}
	run(t, func(_ *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		check(w.chatOf("s", "a", "b"), nodes[0], nodes[1], func() { nodes[0].Stop() })
	})
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.cluster("static", "ams", "ams")[0], w.cluster("static", "iad", "iad")[0]
		check(w.chatOf("s"), ams, iad, func() {
			w.Until(30*time.Second, "the drain is done", func() bool {
				move, err := iad.Client().DrainRegion(t.Context(), "ams", false)
				return err == nil && move.Done
			})
			ams.Kill(nodetest.ProcessDeath)
		})
	})
}
