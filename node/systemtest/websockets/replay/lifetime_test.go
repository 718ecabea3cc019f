package replay_test

import (
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestAnswerOutlastsAnAbsenceOnOneBackendConnection(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		b := w.open(nodes[0], visit{id: uuid(1)}).expect("connected")
		b.send("count 150")
		b.follow(1, 3).conn.CloseNow()
		time.Sleep(2 * time.Minute)
		b.resume(nodes[1]).follow(4, 150).say("again")
		if got := w.handshakeCount(); got != 1 {
			w.t.Errorf("got %d handshakes, but a ticket in the query may be valid for only one", got)
		}
	})
}

func TestBackendMayIgnorePingsWhileItWorks(t *testing.T) {
	run(t, func(w *world) {
		b := w.open(w.Node("a", site()), visit{id: uuid(1)}).expect("connected")
		b.send("think 110")
		b.expect("nothing", "think 110")
	})
}

func TestTabsShareANamedSession(t *testing.T) {
	run(t, func(w *world) {
		nodes, chat := w.cluster("a", "b"), visit{id: "chat-42", login: "ada"}
		first := w.open(nodes[0], chat).expect("connected").say("one")
		chat.params = "aqueduct_commands=true&aqueduct_on_loss=close"
		second := w.open(nodes[1], chat).expect("sent one", "one", "connected")
		first.say("two").conn.Close(websocket.StatusNormalClosure, "")
		time.Sleep(3 * time.Minute)
		second.expect("sent two", "two").send("three")
		second.expect("sent three", "three")
	})
}

func TestNamedSessionOpensAgainAfterItsBackendHasClosedIt(t *testing.T) {
	for code, end := range map[string][]string{"1000": {"close 1000"}, "1011": {"loss backend_closed 1011", "close 4502"}} {
		run(t, func(w *world) {
			n, chat := w.Node("a", site()), visit{id: "chat-42", login: "ada"}
			first := w.open(n, chat).expect("connected").say("one")
			second := w.open(n, chat).expect("one", "connected")
			first.send("close " + code)
			first.expect(end...)
			second.expect(end...)
			w.open(n, chat).expect("one", "loss backend_closed "+code, "connected").say("two")
		})
	}
}

func TestSocketEndsWithItsBackendConnection(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		b := w.open(n, visit{id: uuid(1)}).expect("connected").say("one")
		before := b.visit
		b.send("crash")
		b.expect("loss backend_lost 0", "close 4502")
		w.open(n, before).expect("loss backend_lost 0", "close 4502")

		b = w.open(n, visit{id: uuid(2)}).expect("connected").say("two")
		n.Kill(nodetest.ProcessDeath)
		n.Start()
		b.resume(n).expect("loss recording_interrupted 0", "close 4502")
		if got := w.handshakeCount(); got != 2 {
			w.t.Errorf("two sessions made %d handshakes", got)
		}
	})
}

func TestNodeRedialsUnlessTheClientAsksForOneConnection(t *testing.T) {
	run(t, func(w *world) {
		b := w.open(w.Node("a", site()), visit{id: uuid(1), params: "aqueduct_parts=true"}).expect("connected")
		b.send("crash")
		b.expect("loss backend_lost 0", "connected").say("again")
	})
}

func TestCommandForAnEarlierConnectionIsDropped(t *testing.T) {
	run(t, func(w *world) {
		n, chat := w.Node("a", site()), visit{id: "chat-42", login: "ada"}
		redials := chat
		redials.params = "aqueduct_parts=true"
		b := w.open(n, redials).expect("connected")
		b.send("crash")
		b.expect("loss backend_lost 0").send("stale")
		time.Sleep(100 * time.Millisecond)
		b.conn.CloseNow()
		time.Sleep(time.Second)
		w.open(n, chat).expect("loss backend_lost 0", "connected").say("fresh")
		w.expectReceived("ada: crash", "ada: fresh")
	})
}

func TestCloseCodeOfAPageReachesItsBackend(t *testing.T) {
	run(t, func(w *world) {
		w.open(w.Node("a", site()), visit{id: uuid(1), login: "ada"}).expect("connected").conn.Close(3001, "")
		w.expectReceived("ada: closed 3001")
	})
}

func TestBackendLearnsAtOnceThatAPageHasUnloaded(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		b := w.open(n, visit{id: uuid(1), login: "leaving"}).expect("connected")
		b.conn.Close(websocket.StatusGoingAway, "") // a proxy that reloads
		b = b.resume(n).expect("connected")
		w.check(b.conn.Write(w.t.Context(), websocket.MessageText, []byte(`{"type":"leaving"}`)))
		b.send("draft")
		b.conn.Close(websocket.StatusGoingAway, "")
		w.expectReceived("leaving: draft", "leaving: closed 1001")
	})
}

func TestQuietSocketOutlastsMinutesWithoutANetwork(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		b := w.open(n, visit{id: uuid(1)}).expect("connected")
		b.conn.CloseNow()
		time.Sleep(4 * time.Minute)
		b.resume(n).expect("connected").say("back")
	})
}

// Each node in turn is the route's owner, whose restart must not cut the connections of the others.
func TestAnswersOutlastTheRestartOfAnyNode(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b", "c")
		for round, stopping := range nodes {
			var tabs []*tab
			for i := range 6 {
				b := w.open(nodes[i%3], visit{id: uuid(10*round + i), login: "ada", params: []string{"", "aqueduct_named=true&aqueduct_on_loss=close"}[i/3]})
				b.expect("connected").send("count 40")
				tabs = append(tabs, b.follow(1, 1))
			}
			start := time.Now()
			stopping.Leave()
			time.Sleep(15 * time.Second)
			for i, b := range tabs {
				tabs[i] = b.resume(nodes[(round+1)%3])
			}
			for _, b := range tabs {
				b.follow(2, 40).conn.CloseNow()
			}
			stopping.Left(start)
			stopping.Start()
			time.Sleep(15 * time.Second)
		}
	})
}

func TestNewSessionsDoNotWaitForADeadNode(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.cluster("a", "b")
		for i := range 10 {
			w.open(nodes[0], visit{id: "chat-" + uuid(i), login: "ada"}).expect("connected").conn.CloseNow()
		}
		nodes[1].Kill(nodetest.ProcessDeath)
		time.Sleep(5 * time.Second)
		unrecorded := 0
		for i := range 10 {
			w.open(nodes[0], visit{id: uuid(i)}).expect("connected").say("hello")
			w.open(nodes[0], visit{id: "new-" + uuid(i), login: "ada"}).expect("connected").say("hello")
			if named := w.open(nodes[0], visit{id: "chat-" + uuid(i), login: "ada"}); named.next() == "unrecorded" {
				unrecorded++
				named.expect("connected").sendAs(protocol.TypeRelay, "hello")
				named.expect("hello")
			}
		}
		if unrecorded == 0 || unrecorded == 10 {
			w.t.Errorf("%d of 10 earlier names are unrecorded, want those of the dead node", unrecorded)
		}
	})
}

func TestReloadInAnotherRegionGetsTheHistory(t *testing.T) {
	run(t, func(w *world) {
		region := func(c *node.Config) {
			c.Cluster.PeerSecret = []string{"a secret of all the nodes"}
			c.Regions.Self, c.Regions.Static = c.NodeID, []string{"ams=http://ams.test", "iad=http://iad.test"}
		}
		ams, iad, chat := w.Node("ams", site(), region), w.Node("iad", site(), region), visit{id: "chat-42", login: "ada"}
		time.Sleep(15 * time.Second)
		w.open(ams, chat).expect("connected").say("one").conn.CloseNow()
		w.open(iad, chat).expect("one", "connected").say("two")
		w.open(ams, visit{id: uuid(1)}).expect("connected").say("one").resume(iad).expect("connected").say("two")
	})
}

func TestPageKeepsItsSocketThroughAFullDisk(t *testing.T) {
	run(t, func(w *world) {
		n := w.Node("a", site())
		n.Disk.Resize(n.Disk.Used())
		time.Sleep(10 * time.Second)
		b := w.open(n, visit{id: uuid(1)}).expect("unrecorded", "connected")
		n.Disk.Resize(nodetest.DiskSize)
		time.Sleep(3 * time.Minute)
		b.sendAs(protocol.TypeRelay, "hello")
		b.expect("hello")
		w.open(n, visit{id: uuid(2)}).expect("connected")
	})
}
