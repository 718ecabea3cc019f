package websockets_test

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	nodeclient "github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketResumesAfterARestart(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client := s.Dial(n.URL(), "session_id=s")
		epoch := client.Expect("replaying", "replay_complete").Epoch
		client.Expect("connecting", "connected")
		backend := s.Accept()
		const payload = `{ "b":1.0, "a":"<\u00e9>" }`
		client.Send(fixture.WSMessage("command", "c1", payload))
		recorded := client.Expect("command_recorded c1")
		if got := backend.Expect("command c1"); string(got.Payload) != payload || got.StreamID.String() != epoch+"-1" || got.StreamID != recorded.StreamID {
			t.Fatalf("the backend got %+v after %+v", got, recorded)
		}
		backend.Ack("c1")
		backend.Send(fixture.WSMessage("event", "e1", payload))
		backend.Event("e2")
		acked := client.Expect("ack c1")
		live := client.Expect("event e1")
		client.Expect("event e2")

		n.Kill(nodetest.PowerCut)
		n.Start()
		client = s.Dial(n.URL(), wsResume("s", acked)+"&epoch="+epoch)
		replayed := client.Expect("replaying", "event e1")
		if got, want := string(replayed.AppendJSON(nil)), string(live.AppendJSON(nil)); got != want || string(live.Payload) != payload || live.Generation != 1 {
			t.Errorf("replayed %s, delivered live %s", got, want)
		}
		client.Expect("event e2", "replay_complete", "connecting", "loss recording_interrupted", "connected")
	})
}

// wsFlood sends events 0 to count-1 in the background, until a write fails. The channel gets how many were sent.
func wsFlood(backend *fixture.WSPeer, count, size int) <-chan int {
	sent := make(chan int, 1)
	go func() {
		i, payload := 0, `"`+strings.Repeat("x", size)+`"`
		for i < count && backend.Write(fixture.WSMessage("event", strconv.Itoa(i), payload)) == nil {
			i++
		}
		sent <- i
	}()
	return sent
}

// wsExpectEvents reads the events from one number up to another, and skips status messages.
func wsExpectEvents(client *fixture.WSPeer, from, to int) (last protocol.Envelope) {
	client.T.Helper()
	for i := from; i < to; i++ {
		last = client.Until("event " + strconv.Itoa(i))
	}
	return last
}

// wsFollowDuringTraffic joins a session at base while its first socket receives events.
func wsFollowDuringTraffic(s fixture.WSStage, first, backend *fixture.WSPeer, base string) {
	s.T.Helper()
	wsFlood(backend, 1500, 200)
	wsExpectEvents(first, 0, 300)
	second := s.Dial(base, "session_id=s")
	wsExpectEvents(second, 0, 1500)
	wsExpectEvents(first, 300, 1500)
	s.Accept().Event("from the second backend connection")
	first.Expect("event from the second backend connection")
	second.Until("event from the second backend connection")
}

func TestWebSocketSecondSocketFollowsWithoutLossOrDuplicate(t *testing.T) {
	fixture.RunWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		first, backend := s.Open(n.URL(), "session_id=s")
		wsFollowDuringTraffic(s, first, backend, n.URL())
	})
}

// wsExpectTrimmed checks the responses to the cursor of event 0 after 500 events in a transcript of 10.
func wsExpectTrimmed(s fixture.WSStage, base string, first, last protocol.Envelope) {
	s.T.Helper()
	gap, _ := protocol.Parse([]byte(s.Rejected(base, wsResume("s", first), 409, `"reason":"replay_gap"`).Body))
	if gap.Newest != last.StreamID || gap.Oldest.Seq < 300 || gap.Epoch != strconv.FormatUint(last.StreamID.Epoch, 10) {
		s.T.Fatalf("the gap is %+v", gap)
	}
	browser := s.Dial(base, wsResume("s", first)+"&on_gap=message")
	if e := browser.Expect("replay_gap"); e.Oldest != gap.Oldest {
		s.T.Errorf("the message is %+v, the response was %+v", e, gap)
	}
	browser.ExpectClose(1008)
	wsExpectEvents(s.Dial(base, "session_id=s&after=0-0"), int(gap.Oldest.Seq)-1, 500)
}

// wsRelayEvents sends events one at a time, so that a short transcript is not trimmed past the client.
func wsRelayEvents(client, backend *fixture.WSPeer, count int) (first, last protocol.Envelope) {
	client.T.Helper()
	for i := range count {
		backend.Event(strconv.Itoa(i))
		if last = wsExpectEvents(client, i, i+1); i == 0 {
			first = last
		}
	}
	return first, last
}

func TestWebSocketGapIsExplicit(t *testing.T) {
	short := func(c *node.Config) { c.WebSocket.StreamMaxEvents, c.WebSocket.StreamTTLSeconds = 10, 600 }
	fixture.RunWS(t, short, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		first, last := wsRelayEvents(client, backend, 500)
		n.Stop()
		n.Start()
		wsExpectTrimmed(s, n.URL(), first, last)
		future := last
		future.StreamID.Seq++
		s.Rejected(n.URL(), wsResume("s", future), 409, "replay_gap")
		s.Rejected(n.URL(), "session_id=s&epoch=1", 409, "replay_gap")
		n.Stop() // a connected session would renew the transcript
		n.Start()
		time.Sleep(601 * time.Second)
		s.Rejected(n.URL(), wsResume("s", last), 409, `"oldest":"0-0","newest":"0-0"`)
	})
}

func TestWebSocketQuietSessionKeepsItsTranscript(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.StreamTTLSeconds = 60 }, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		backend.Event("old")
		old := client.Expect("event old")
		summary := func() string {
			body := (&fixture.Stage{T: t, Fleet: f, Node: n}).StartViaRequest("GET", "/websocket/sessions", "").Want(t, 200, "updated_at").Body
			body, _, _ = strings.Cut(body, "expires_at")
			return body
		}
		before := summary()
		time.Sleep(time.Hour)
		if after := summary(); after != before {
			t.Errorf("%s has become %s", before, after)
		}
		n.Stop()
		n.Start()
		time.Sleep(30 * time.Second)
		s.Dial(n.URL(), wsResume("s", old)).Expect("replaying") // shortly before the transcript expires
		time.Sleep(time.Hour)
		s.Dial(n.URL(), "session_id=s").Expect("replaying", "event old")
	})
}

// wsExpectSlowClose wakes a client that has not read, and checks that its close frame names the last event that it has received.
func wsExpectSlowClose(sleeper *fixture.WSPeer) (last protocol.Envelope, received int) {
	sleeper.T.Helper()
	sleeper.Listen().Until("connected")
	for e, ok := sleeper.Next(); ok; e, ok = sleeper.Next() {
		last, received = e, received+1
	}
	reason, _ := protocol.Parse([]byte(sleeper.ExpectClose(1013)))
	if reason.Reason != protocol.ReasonSlowReader || reason.StreamID != last.StreamID {
		sleeper.T.Fatalf("closed with %+v after %d events up to %v", reason, received, last.StreamID)
	}
	return last, received
}

func TestWebSocketSlowReaderIsClosedAndCatchesUpLater(t *testing.T) {
	fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		sleeper, _ := s.Try(n.URL(), "session_id=s")
		backend := s.Accept()
		const count = 200
		if sent := <-wsFlood(backend, count, 32<<10); sent != count {
			t.Fatalf("the backend was held up after %d events", sent)
		}
		backend.ExpectClose(1001)
		last, received := wsExpectSlowClose(sleeper)
		if received > 10 {
			t.Fatalf("%d events were buffered", received)
		}
		wsExpectEvents(s.Dial(n.URL(), wsResume("s", last)), received, count)
	})
}

func TestWebSocketRelaysNothingUnrecorded(t *testing.T) {
	for name, fail := range map[string]func(*nodetest.Disk) (repair func()){
		"stuck disk": func(d *nodetest.Disk) func() { d.Stick(true); return func() { d.Stick(false) } },
		"full disk": func(d *nodetest.Disk) func() {
			d.Break(syscall.ENOSPC, nil)
			return func() { d.Break(nil, nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.RunWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
				n.MayFail = true
				client, backend := s.Open(n.URL(), "session_id=s")
				backend.Event("kept")
				kept := client.Expect("event kept")
				repair, start := fail(n.Disk), time.Now()
				client.Command("c1")
				reason, _ := protocol.Parse([]byte(client.ExpectClose(1013)))
				backend.ExpectClose(1001)
				if reason.Reason != protocol.ReasonStoreUnavailable || reason.StreamID != kept.StreamID || time.Since(start) > 5*time.Second {
					t.Errorf("closed with %+v after %v", reason, time.Since(start))
				}
				s.Rejected(n.URL(), "session_id=other", 503, "store is unavailable")
				repair()
				time.Sleep(time.Second)
				s.Dial(n.URL(), "session_id=s").Until("event kept")
			})
		})
	}
}

func TestWebSocketTranscriptsStayWithinTheDiskLimit(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.DBMaxBytes = 8 << 20 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, backend := s.Open(n.URL(), "session_id=s")
		noise := make([]byte, 256<<10)
		for range 30 {
			rand.Read(noise)
			backend.Send(fixture.WSMessage("event", "e", fmt.Sprintf(`"%x"`, noise)))
			client.Expect("event e")
			time.Sleep(time.Second)
		}
		job := nodeclient.Submission{UserID: "u", IdempotentKey: "k", Method: "GET", URL: "http://target.test/"}
		if _, err := n.Client().Submit(t.Context(), job); err != nil {
			t.Errorf("transcripts left no room for a job: %v", err)
		}
	})
}
