package transcripts_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// takeoverTime is longer than a cluster takes to continue the transcripts of a dead member.
const takeoverTime = 90 * time.Second

func withoutCopies(c *node.Config) { c.Replication.Mode = "off" }

// replaceDisk crashes a node, and starts it on an empty disk.
func replaceDisk(n *nodetest.Node) {
	n.Kill(nodetest.PowerCut)
	n.Disk = nodetest.NewDisk()
	n.Start()
}

// expectOneTranscriptEach checks that no session is split, and that each has one current copy.
func (w *world) expectOneTranscriptEach(sessions int, nodes ...*nodetest.Node) {
	w.t.Helper()
	list := w.call(nodes[0], "GET /websocket/sessions", "", http.StatusOK, "")
	var copies, uncopied float64
	for _, n := range nodes {
		copies += n.Gauge("aquifer_websocket_transcript_copies")
		uncopied += n.Gauge("aquifer_websocket_transcripts_without_copy")
	}
	if strings.Count(list, `"key"`) != sessions || int(copies) != sessions || uncopied != 0 {
		w.t.Errorf("want %d sessions, got %v copies, %v without one, and %s", sessions, copies, uncopied, list)
	}
}

func TestHolderContinuesTheTranscriptsOfADeadNodeWhichThenReturns(t *testing.T) {
	eachProvider(t, func(_ *testing.T, w *world, nodes []*nodetest.Node) {
		a, b := nodes[0], nodes[1]
		socket := w.chatOf("socket", "b", "a", "c")
		inbox, deleted := w.chatOf("inbox", "b", "c", "a").id, w.chatOf("deleted", "b", "c", "a").id
		socket.talk(a)
		w.append(a, deleted, "1", http.StatusCreated)
		w.append(a, inbox, "1", http.StatusCreated)
		b.Kill(nodetest.PowerCut)
		w.append(a, inbox, "2", http.StatusServiceUnavailable)
		time.Sleep(takeoverTime)
		socket.talk(a)
		w.append(a, inbox, "1", http.StatusOK)
		w.append(a, inbox, "2", http.StatusCreated)
		w.call(a, "DELETE /websocket/transcript?session_id="+deleted, "", http.StatusOK, "key")

		b.Start()
		time.Sleep(3 * time.Second)
		w.expectHistory(b, inbox, "append:1", "append:2")
		w.call(b, "GET /websocket/transcript?session_id="+deleted, "", http.StatusNotFound, "")
		time.Sleep(40 * time.Second)
		socket.recordedBy(b, a)
		w.expectOneTranscriptEach(2, nodes...)
	})
}

func TestEmptyDiskGetsEveryAcknowledgedMessageBack(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b", "c")
		a, b := nodes[0], nodes[1]
		large, socket := w.chatOf("large", "b", "a", "c").id, w.chatOf("socket", "b", "c", "a")
		w.appendNoise(a, large, 6)
		socket.talk(a)
		var writers sync.WaitGroup
		for i := range 4 {
			session := w.chatOf(fmt.Sprint("s", i, "-"), "b", "a", "c").id
			writers.Go(func() {
				var want []string
				for id := 0; id < 20; time.Sleep(50 * time.Millisecond) {
					if w.tryAppend(a, session, fmt.Sprint(id)) {
						want = append(want, fmt.Sprint("append:", id))
						id++
					}
				}
				w.expectHistory(a, session, want...)
			})
		}
		time.Sleep(500 * time.Millisecond)
		replaceDisk(b)
		writers.Wait()
		w.expectMessages(b, large, []string{"0", "1", "2", "3", "4", "5"})
		time.Sleep(40 * time.Second)
		socket.recordedBy(b, a)
		w.expectOneTranscriptEach(6, nodes...)
		if health, err := a.Client().FleetHealth(t.Context()); err != nil || len(health.Faults) > 0 {
			t.Errorf("got the faults %q and %v", health.Faults, err)
		}
	})
}

func (w *world) tryAppend(n *nodetest.Node, session, id string) bool {
	body := strings.NewReader(`{"message_id":"` + id + `","payload":1}`)
	resp, err := w.client.Post(n.URL()+"/websocket/messages?session_id="+session, "application/json", body)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode < http.StatusMultipleChoices
}

func TestHolderThatWasAwayDelaysNothingAndCatchesUp(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		a, b := nodes[0], nodes[1]
		kept, deleted := w.chatOf("kept", "a", "b").id, w.chatOf("deleted", "a", "b").id
		w.append(a, kept, "1", http.StatusCreated)
		w.append(a, deleted, "1", http.StatusCreated)
		b.Stop()
		began := time.Now()
		w.append(a, kept, "2", http.StatusCreated)
		w.call(a, "DELETE /websocket/transcript?scope=node&session_id="+deleted, "", http.StatusOK, "key")
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the node has waited for %v", took)
		}
		b.Start()
		time.Sleep(15 * time.Second)
		w.expectOneTranscriptEach(1, nodes...)
		replaceDisk(a)
		time.Sleep(5 * time.Second)
		w.expectHistory(a, kept, "append:1", "append:2")
		w.call(a, "GET /websocket/transcript?session_id="+deleted, "", http.StatusNotFound, "")
	})
}

func TestSessionWaitsForItsCopyUntilAnOperatorTakesOver(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b")
		a, b := nodes[0], nodes[1]
		session := w.chatOf("s", "b", "a").id
		w.append(a, session, "1", http.StatusCreated)
		w.Net.Cut(a.Machine, b.Machine)
		w.append(b, session, "uncopied", http.StatusCreated)
		time.Sleep(4 * time.Minute)
		w.append(a, session, "2", http.StatusServiceUnavailable)
		if _, err := a.Client().TakeOver(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		w.append(a, session, "2", http.StatusCreated)
		w.Net.Heal(a.Machine, b.Machine)
		time.Sleep(time.Minute)
		w.expectHistory(b, session, "append:1", "append:2", "append:uncopied")
		w.expectOneTranscriptEach(1, nodes...)
	})
}

func TestExportDoesNotCallTheChatOfAFormerMemberExpired(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes := w.cluster("gossip", "", "a", "b", "c")
		a, b, c := nodes[0], nodes[1], nodes[2]
		session := w.chatOf("s", "b", "c", "a").id
		w.append(a, session, "1", http.StatusCreated)
		time.Sleep(5 * time.Second)
		b.Kill(nodetest.ProcessDeath)
		c.Kill(nodetest.ProcessDeath) // a holder that has restarted takes nothing over
		c.Start()
		time.Sleep(4 * time.Minute)
		w.call(a, "GET /websocket/transcript?session_id="+session, "", http.StatusServiceUnavailable, "")
		w.call(a, "GET /websocket/transcript?session_id=unknown", "", http.StatusNotFound, "")
	})
}

func TestForgetContinuesTheChatsThatHaveACopy(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("gossip", "", "a", "b")
		a, b := nodes[0], nodes[1]
		session := w.chatOf("s", "b", "a").id
		w.append(a, session, "1", http.StatusCreated)
		b.Kill(nodetest.PowerCut)
		time.Sleep(4 * time.Minute)
		if got, err := a.Client().ForgetNode(t.Context(), "b"); err != nil || got.Transcripts != 0 {
			t.Fatalf("got %+v, %v", got, err)
		}
		w.append(a, session, "2", http.StatusCreated)
		time.Sleep(time.Minute)
		w.expectHistory(a, session, "append:1", "append:2")
	})
}

func TestNodeThatWasCutOffMergesItsBranchAndMarksTheRest(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b", "c")
		a, b, c := nodes[0], nodes[1], nodes[2]
		inbox, socket := w.chatOf("inbox", "b", "c", "a").id, w.chatOf("socket", "b", "c", "a")
		w.append(a, inbox, "1", http.StatusCreated)
		socket.talk(a)
		w.Net.Cut(b.Machine, a.Machine)
		w.Net.Cut(b.Machine, c.Machine)
		time.Sleep(takeoverTime)
		w.append(b, inbox, "minority", http.StatusCreated)
		w.append(a, inbox, "majority", http.StatusCreated)
		socket.talk(b)
		open := socket.dial(b, http.StatusSwitchingProtocols)
		defer open.CloseNow()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for err := error(nil); err == nil; {
				_, _, err = open.Read(t.Context())
			}
		}()
		w.Net.Heal(b.Machine, a.Machine)
		w.Net.Heal(b.Machine, c.Machine)
		time.Sleep(2 * time.Minute)
		w.expectHistory(b, inbox, "append:1", "append:majority", "append:minority")
		w.call(a, "GET /websocket/transcript?session_id="+socket.id, "", http.StatusOK, "transcript_lost")
		w.expectOneTranscriptEach(2, nodes...)
		select {
		case <-ended:
		default:
			t.Error("a socket is still open on the retired transcript")
		}
	})
}

func TestDeletionBesideADeadNodeReachesItsCopies(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b", "c")
		a, b := nodes[0], nodes[1]
		deleted := w.chatOf("deleted", "b", "c", "a").id
		w.append(a, deleted, "1", http.StatusCreated)
		for i := range 8 {
			w.append(a, fmt.Sprint(i, "&user_id=ada"), "1", http.StatusCreated)
		}
		w.append(a, "0&user_id=bob", "1", http.StatusCreated)
		w.call(b, "GET /websocket/sessions?scope=node", "", http.StatusOK, "ada")
		b.Kill(nodetest.PowerCut)
		w.call(a, "DELETE /websocket/transcript?session_id="+deleted, "", http.StatusServiceUnavailable, "b")
		if _, err := a.Client().DeleteUser(t.Context(), "ada", ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(takeoverTime)
		w.expectOneTranscriptEach(1, a, nodes[2])
		b.Start()
		time.Sleep(40 * time.Second)
		w.expectOneTranscriptEach(1, nodes...)
	})
}

func TestFullHolderRejectsNothingAndWhatItLacksIsMarkedAsLost(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		const limit = 12 << 20
		names := []string{"a", "b"}
		a := w.Node("a", w.member("static", names), func(c *node.Config) { c.DBMaxBytes = limit })
		b := w.Node("b", w.member("static", names))
		time.Sleep(10 * time.Second)
		var sessions []string
		for i := range 8 {
			sessions = append(sessions, w.chatOf(fmt.Sprint("s", i, "-"), "b", "a").id)
			w.appendNoise(b, sessions[i], 3)
		}
		w.append(a, w.chatOf("own", "a", "b").id, "1", http.StatusCreated)
		w.submitAs(a, "job", w.Target("tool.test").URL("/"), "", 0)
		time.Sleep(10 * time.Second)
		held := a.Gauge("aquifer_websocket_transcript_copies")
		uncopied := b.Gauge("aquifer_websocket_transcripts_without_copy")
		if held == 0 || held*3*(192<<10) > limit/3 || held+uncopied != 8 {
			t.Errorf("%v transcripts have a copy, and %v have none", held, uncopied)
		}
		w.call(a, "GET /fleet/health", "", http.StatusOK, "transcripts of b have no copy")
		replaceDisk(b)
		time.Sleep(20 * time.Second)
		w.expectHistory(b, sessions[0], "transcript_lost")
		w.expectHistory(b, sessions[7], "append:0", "append:1", "append:2")
		w.call(a, "GET /fleet/health", "", http.StatusOK, fmt.Sprintf("has lost %v WebSocket transcripts", uncopied))
	})
}

func TestChatThatALostDiskTookIsMarkedAlsoAfterRestarts(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.edits = append(w.edits, withoutCopies)
		nodes := w.cluster("static", "", "a", "b")
		a, b := nodes[0], nodes[1]
		soon, later := w.chatOf("soon", "b", "a").id, w.chatOf("later", "b", "a").id
		w.append(a, soon, "1", http.StatusCreated)
		w.append(a, later, "1", http.StatusCreated)
		replaceDisk(b)
		w.append(a, soon, "2", http.StatusCreated)
		w.expectHistory(b, soon, "transcript_lost", "append:2")
		time.Sleep(20 * time.Second)
		for _, n := range nodes {
			n.Stop()
			n.Start()
			time.Sleep(20 * time.Second)
		}
		w.expectHistory(b, later, "transcript_lost")
		w.expectHistory(b, w.chatOf("new", "b", "a").id)
		w.call(a, "DELETE /websocket/transcript?session_id="+later, "", http.StatusOK, "key")
		w.expectHistory(b, later)
	})
}

func TestNewIDOnTheSameDiskKeepsItsTranscripts(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		nodes, chat := w.cluster("gossip", "", "a", "b", "c"), w.chatOf("s", "d", "b", "a", "c")
		a, b := nodes[0], nodes[1]
		chat.recordedBy(b, a)
		b.Kill(nodetest.ProcessDeath)
		b.Configure(func(c *node.Config) { c.NodeID, c.Cluster.SelfID = "d", "d" })
		b.Start()
		time.Sleep(3 * time.Second)
		otherTab := chat.dial(b, http.StatusSwitchingProtocols)
		defer otherTab.CloseNow()
		for range 7 {
			chat.recordedBy(b, b)
			time.Sleep(3 * time.Second)
		}
		w.expectOneTranscriptEach(1, nodes...)
	})
}
