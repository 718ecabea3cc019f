package nodetest_test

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
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

func TestWebSocketResumesAfterARestart(t *testing.T) {
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client := s.dial(n.URL(), "session_id=s")
		epoch := client.expect("replaying", "replay_complete").Epoch
		client.expect("connecting", "connected")
		backend := s.accept()
		const payload = `{ "b":1.0, "a":"<\u00e9>" }`
		client.send(wsMessage("command", "c1", payload))
		recorded := client.expect("command_recorded c1")
		if got := backend.expect("command c1"); string(got.Payload) != payload || got.StreamID.String() != epoch+"-1" || got.StreamID != recorded.StreamID {
			t.Fatalf("the backend got %+v after %+v", got, recorded)
		}
		backend.ack("c1")
		backend.send(wsMessage("event", "e1", payload))
		backend.event("e2")
		acked := client.expect("ack c1")
		live := client.expect("event e1")
		client.expect("event e2")

		n.Kill(nodetest.PowerCut)
		n.Start()
		client = s.dial(n.URL(), wsResume("s", acked)+"&epoch="+epoch)
		replayed := client.expect("replaying", "event e1")
		if got, want := string(replayed.AppendJSON(nil)), string(live.AppendJSON(nil)); got != want || string(live.Payload) != payload || live.Generation != 1 {
			t.Errorf("replayed %s, delivered live %s", got, want)
		}
		client.expect("event e2", "replay_complete", "connecting", "loss recording_interrupted", "connected")
	})
}

// wsFlood sends events 0 to count-1 in the background, until a write fails. The channel gets how many were sent.
func wsFlood(backend *wsPeer, count, size int) <-chan int {
	sent := make(chan int, 1)
	go func() {
		i, payload := 0, `"`+strings.Repeat("x", size)+`"`
		for i < count && backend.write(wsMessage("event", strconv.Itoa(i), payload)) == nil {
			i++
		}
		sent <- i
	}()
	return sent
}

// wsExpectEvents reads the events from one number up to another, and skips status messages.
func wsExpectEvents(client *wsPeer, from, to int) (last protocol.Envelope) {
	client.t.Helper()
	for i := from; i < to; i++ {
		last = client.until("event " + strconv.Itoa(i))
	}
	return last
}

// wsFollowDuringTraffic joins a session at base while its first socket receives events.
func wsFollowDuringTraffic(s wsStage, first, backend *wsPeer, base string) {
	s.t.Helper()
	wsFlood(backend, 1500, 200)
	wsExpectEvents(first, 0, 300)
	second := s.dial(base, "session_id=s")
	wsExpectEvents(second, 0, 1500)
	wsExpectEvents(first, 300, 1500)
	s.accept().event("from the second backend connection")
	first.expect("event from the second backend connection")
	second.until("event from the second backend connection")
}

func TestWebSocketSecondSocketFollowsWithoutLossOrDuplicate(t *testing.T) {
	runWS(t, nil, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		first, backend := s.open(n.URL(), "session_id=s")
		wsFollowDuringTraffic(s, first, backend, n.URL())
	})
}

// wsExpectTrimmed checks the responses to the cursor of event 0 after 500 events in a transcript of 10.
func wsExpectTrimmed(s wsStage, base string, first, last protocol.Envelope) {
	s.t.Helper()
	gap, _ := protocol.Parse([]byte(s.rejected(base, wsResume("s", first), 409, `"reason":"replay_gap"`).body))
	if gap.Newest != last.StreamID || gap.Oldest.Seq < 300 || gap.Epoch != strconv.FormatUint(last.StreamID.Epoch, 10) {
		s.t.Fatalf("the gap is %+v", gap)
	}
	browser := s.dial(base, wsResume("s", first)+"&on_gap=message")
	if e := browser.expect("replay_gap"); e.Oldest != gap.Oldest {
		s.t.Errorf("the message is %+v, the response was %+v", e, gap)
	}
	browser.expectClose(1008)
	wsExpectEvents(s.dial(base, "session_id=s&after=0-0"), int(gap.Oldest.Seq)-1, 500)
}

// wsRelayEvents sends events one at a time, so that a short transcript is not trimmed past the client.
func wsRelayEvents(client, backend *wsPeer, count int) (first, last protocol.Envelope) {
	client.t.Helper()
	for i := range count {
		backend.event(strconv.Itoa(i))
		if last = wsExpectEvents(client, i, i+1); i == 0 {
			first = last
		}
	}
	return first, last
}

func TestWebSocketGapIsExplicit(t *testing.T) {
	short := func(c *node.Config) { c.WebSocket.StreamMaxEvents, c.WebSocket.StreamTTLSeconds = 10, 600 }
	runWS(t, short, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		first, last := wsRelayEvents(client, backend, 500)
		n.Stop()
		n.Start()
		wsExpectTrimmed(s, n.URL(), first, last)
		future := last
		future.StreamID.Seq++
		s.rejected(n.URL(), wsResume("s", future), 409, "replay_gap")
		s.rejected(n.URL(), "session_id=s&epoch=1", 409, "replay_gap")
		n.Stop() // a connected session would renew the transcript
		n.Start()
		time.Sleep(601 * time.Second)
		s.rejected(n.URL(), wsResume("s", last), 409, `"oldest":"0-0","newest":"0-0"`)
	})
}

func TestWebSocketQuietSessionKeepsItsTranscript(t *testing.T) {
	runWS(t, func(c *node.Config) { c.WebSocket.StreamTTLSeconds = 60 }, func(t *testing.T, f *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		backend.event("old")
		old := client.expect("event old")
		summary := func() string {
			body := (&stage{t: t, Fleet: f, node: n}).startViaRequest("GET", "/websocket/sessions", "").want(t, 200, "updated_at").body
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
		s.dial(n.URL(), wsResume("s", old)).expect("replaying") // shortly before the transcript expires
		time.Sleep(time.Hour)
		s.dial(n.URL(), "session_id=s").expect("replaying", "event old")
	})
}

// wsExpectSlowClose wakes a client that has not read, and checks that its close frame names the last event that it has received.
func wsExpectSlowClose(sleeper *wsPeer) (last protocol.Envelope, received int) {
	sleeper.t.Helper()
	sleeper.listen().until("connected")
	for e, ok := sleeper.next(); ok; e, ok = sleeper.next() {
		last, received = e, received+1
	}
	reason, _ := protocol.Parse([]byte(sleeper.expectClose(1013)))
	if reason.Reason != protocol.ReasonSlowReader || reason.StreamID != last.StreamID {
		sleeper.t.Fatalf("closed with %+v after %d events up to %v", reason, received, last.StreamID)
	}
	return last, received
}

func TestWebSocketSlowReaderIsClosedAndCatchesUpLater(t *testing.T) {
	runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		sleeper, _ := s.try(n.URL(), "session_id=s")
		backend := s.accept()
		const count = 200
		if sent := <-wsFlood(backend, count, 32<<10); sent != count {
			t.Fatalf("the backend was held up after %d events", sent)
		}
		backend.expectClose(1001)
		last, received := wsExpectSlowClose(sleeper)
		if received > 10 {
			t.Fatalf("%d events were buffered", received)
		}
		wsExpectEvents(s.dial(n.URL(), wsResume("s", last)), received, count)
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
			runWS(t, nil, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
				n.MayFail = true
				client, backend := s.open(n.URL(), "session_id=s")
				backend.event("kept")
				kept := client.expect("event kept")
				repair, start := fail(n.Disk), time.Now()
				client.command("c1")
				reason, _ := protocol.Parse([]byte(client.expectClose(1013)))
				backend.expectClose(1001)
				if reason.Reason != protocol.ReasonStoreUnavailable || reason.StreamID != kept.StreamID || time.Since(start) > 5*time.Second {
					t.Errorf("closed with %+v after %v", reason, time.Since(start))
				}
				s.rejected(n.URL(), "session_id=other", 503, "store is unavailable")
				repair()
				time.Sleep(time.Second)
				s.dial(n.URL(), "session_id=s").until("event kept")
			})
		})
	}
}

func TestWebSocketTranscriptsCountTowardsTheDiskLimit(t *testing.T) {
	runWS(t, func(c *node.Config) { c.DBMaxBytes = 8 << 20 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, backend := s.open(n.URL(), "session_id=s")
		noise := make([]byte, 256<<10)
		for open, i := true, 0; open; i++ {
			if i == 100 {
				t.Fatal("50 MiB were recorded")
			}
			rand.Read(noise)
			backend.send(wsMessage("event", "e", fmt.Sprintf(`"%x"`, noise)))
			_, open = client.next()
			time.Sleep(time.Second)
		}
		client.expectClose(1013)
		s.rejected(n.URL(), "session_id=other", 429, "db_size")
		job := nodeclient.Submission{UserID: "u", IdempotentKey: "k", Method: "GET", URL: "http://target.test/"}
		if _, err := n.Client().Submit(t.Context(), job); err != nil {
			t.Errorf("transcripts left no room for a job: %v", err)
		}
	})
}
