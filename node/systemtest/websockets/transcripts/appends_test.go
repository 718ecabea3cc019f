package transcripts_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// call expects a status, and a body that contains a text.
func (w *world) call(n *nodetest.Node, request, body string, status int, text string) string {
	w.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, _ := http.NewRequestWithContext(w.t.Context(), method, n.URL()+path, strings.NewReader(body))
	resp, err := w.client.Do(req)
	if err != nil {
		w.t.Error(err)
		return ""
	}
	defer resp.Body.Close()
	got, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != status || !strings.Contains(string(got), text) {
		w.t.Errorf("%s at %s: got %d %.300s, want %d with %s", request, n.Name, resp.StatusCode, got, status, text)
	}
	return string(got)
}

// append adds a message to the session that a name and any further parameters select.
func (w *world) append(n *nodetest.Node, session, id string, status int) {
	w.t.Helper()
	w.call(n, "POST /websocket/messages?session_id="+session, `{"message_id":"`+id+`","payload":1}`, status, "")
}

// submit returns the ID of one of Ada's jobs.
func (w *world) submit(n *nodetest.Node, url, to string, delay time.Duration) string {
	w.t.Helper()
	return w.submitAs(n, to, url, to, delay)
}

func (w *world) submitAs(n *nodetest.Node, key, url, to string, delay time.Duration) string {
	w.t.Helper()
	body := fmt.Sprintf(`{"user_id":"ada","idempotent_key":%q,"method":"GET","url":%q,"webhook_url":%q,"delay_ms":%d}`,
		key, url, to, delay.Milliseconds())
	var accepted struct {
		ID string `json:"job_id"`
	}
	json.Unmarshal([]byte(w.call(n, "POST /jobs", body, http.StatusCreated, "job_id")), &accepted)
	return accepted.ID
}

// expectHistory reads an inbox, and compares the IDs of its events and the reasons of its markers.
func (w *world) expectHistory(n *nodetest.Node, session string, want ...string) (last protocol.Envelope) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	options := &websocket.DialOptions{HTTPClient: w.client, Subprotocols: subprotocols}
	conn, _, err := websocket.Dial(ctx, n.URL()+"/websocket?backend=none&session_id="+session, options)
	if err != nil {
		w.t.Fatalf("%s at %s: %v", session, n.Name, err)
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	var got []string
	for e := (protocol.Envelope{}); e.State != protocol.StateConnected && err == nil; {
		_, data, _ := conn.Read(ctx)
		if e, err = protocol.Parse(data); e.MovesCursor() {
			got, last = append(got, cmp.Or(e.MessageID, string(e.Reason))), e
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s at %s has %q, want %q", session, n.Name, got, want)
	}
	return last
}

func (w *world) twoRegions() (ams, iad *nodetest.Node) {
	return w.cluster("static", "ams", "ams")[0], w.cluster("static", "iad", "iad")[0]
}

func TestOnlyTheSessionsOfADeadMemberWaitForIt(t *testing.T) {
	eachProvider(t, func(t *testing.T, w *world, nodes []*nodetest.Node) {
		old, forgotten := w.chatOf("old", "c", "a", "b").id, w.chatOf("forgotten", "c", "b", "a").id
		w.append(nodes[2], old, "1", http.StatusCreated)
		w.append(nodes[2], forgotten, "1", http.StatusCreated)
		nodes[2].Kill(nodetest.PowerCut)
		w.append(nodes[0], old, "2", http.StatusServiceUnavailable)
		w.append(nodes[0], w.chatOf("new", "c", "a", "b").id, "1", http.StatusCreated)
		result := w.submit(nodes[0], w.Target("tool.test").URL("/"), "session:"+old, 0)
		time.Sleep(2 * time.Minute)
		w.append(nodes[1], old, "2", http.StatusServiceUnavailable)

		time.Sleep(2 * time.Minute)
		w.expectHistory(nodes[1], old, "transcript_lost", "job:"+result)
		w.expectHistory(nodes[0], forgotten, "transcript_lost")
		w.expectHistory(nodes[0], w.chatOf("later", "c", "a", "b").id)

		nodes[2].Start()
		time.Sleep(3 * time.Second) // so that it still has its own transcript
		for _, n := range nodes {
			w.call(n, "GET /websocket/transcript?session_id="+old, "", http.StatusOK, result)
		}
		time.Sleep(30 * time.Second)
		w.expectHistory(nodes[2], old, "transcript_lost", "job:"+result, "append:1")
	}, withoutCopies)
}

// submitMany submits jobs that deliver to one session, and returns their IDs.
func (w *world) submitMany(n *nodetest.Node, session string, count int) (ids []string) {
	url := w.Target("tool.test").URL("/")
	for i := range count {
		ids = append(ids, w.submitAs(n, fmt.Sprint(session, i), url, "session:"+session, 0))
	}
	return ids
}

// attemptsOf expects a state of the jobs' deliveries, and returns the sum of their attempts.
func (w *world) attemptsOf(n *nodetest.Node, ids []string, state string) (sum int) {
	w.t.Helper()
	for _, id := range ids {
		var got struct{ Webhook struct{ Attempts int } }
		json.Unmarshal([]byte(w.call(n, "GET /jobs/"+id, "", http.StatusOK, `"webhook":{"state":"`+state)), &got)
		sum += got.Webhook.Attempts
	}
	return sum
}

func TestDeliveriesToAnAbsentRegionWaitTogetherAndResumeOnItsReturn(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("the sender restarts: ", restarts), func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				ams, iad := w.twoRegions()
				w.append(iad, "away", "1", http.StatusCreated)
				w.append(ams, "here", "1", http.StatusCreated)
				time.Sleep(time.Second)
				iad.Kill(nodetest.ProcessDeath)
				waiting := w.submitMany(ams, "away", 40)
				time.Sleep(90 * time.Second)
				before := w.attemptsOf(ams, waiting, "pending")
				healthy := w.submitMany(ams, "here", 1)
				time.Sleep(2 * time.Second)
				w.attemptsOf(ams, healthy, "delivered")
				time.Sleep(18 * time.Second)
				if got := w.attemptsOf(ams, waiting, "pending") - before; got > 2*20+1 {
					t.Errorf("40 deliveries made %d attempts in 20 s", got)
				}
				if restarts {
					ams.Kill(nodetest.ProcessDeath)
					ams.Start()
				}
				iad.Start()
				time.Sleep(5 * time.Second)
				w.attemptsOf(ams, waiting, "delivered")
				w.call(iad, "GET /websocket/transcript?session_id=away", "", http.StatusOK, `"records":41`)
			})
		})
	}
}

func TestDeliveriesResumeWhenTheirNodeIsGivenUp(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.edits = append(w.edits, withoutCopies)
		nodes := w.cluster("static", "", "a", "b")
		session := w.chatOf("s", "b", "a").id
		w.append(nodes[1], session, "1", http.StatusCreated)
		nodes[1].Kill(nodetest.PowerCut)
		w.append(nodes[0], session, "2", http.StatusServiceUnavailable)
		givenUp := time.Now().Add(transcriptmove.AbsenceLimit)
		time.Sleep(30 * time.Second)
		waiting := w.submitMany(nodes[0], session, 40)
		time.Sleep(time.Until(givenUp) - 5*time.Second)
		w.attemptsOf(nodes[0], waiting, "pending")
		time.Sleep(10 * time.Second)
		w.attemptsOf(nodes[0], waiting, "delivered")
	})
}

func TestTwoRegionsStartOneTranscript(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		var both sync.WaitGroup
		for i := range 20 {
			for _, n := range []*nodetest.Node{ams, iad} {
				both.Go(func() { w.append(n, fmt.Sprint("s", i, "&user_id=ada"), n.Name, http.StatusCreated) })
			}
		}
		both.Wait()
		list := w.call(ams, "GET /websocket/sessions?user_id=ada&scope=fleet", "", http.StatusOK, "")
		if got := strings.Count(list, `"records":2`); got != 20 {
			t.Errorf("%d of 20 sessions have both messages: %s", got, list)
		}
	})
}

func TestAppendsOnBothSidesOfAPartitionMeet(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		w.append(ams, "known", "1", http.StatusCreated)
		time.Sleep(time.Second)
		w.Net.Cut(ams.Machine, iad.Machine)
		w.append(iad, "known", "2", http.StatusServiceUnavailable)
		w.append(ams, "new", "ams", http.StatusCreated)
		w.append(iad, "new", "iad", http.StatusCreated)
		w.Net.Heal(ams.Machine, iad.Machine)
		time.Sleep(time.Minute)
		w.expectHistory(iad, "new", "append:iad", "append:ams")
		w.expectHistory(ams, "new", "append:ams", "append:iad")
	})
}

func TestResultKeepsItsTranscriptAsLongAsTheJob(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.Node("a", func(c *node.Config) { c.WebSocket.MaxMessageBytes, c.WebSocket.StreamTTLSeconds = 4096, 60 })
		tool := w.Target("tool.test")
		tool.Reply(nodetest.Status(http.StatusOK).Body(strings.Repeat("é\"", 50_000)))
		result := w.submit(n, tool.URL("/"), "session:friday", 0)
		time.Sleep(time.Second)
		w.append(n, "friday", "later", http.StatusCreated)
		w.append(n, "other", "1", http.StatusCreated)
		w.call(n, "POST /jobs/"+result+"/webhook/redrive", "", http.StatusAccepted, "")
		time.Sleep(5 * time.Minute)
		w.expectHistory(n, "other")
		w.expectHistory(n, "friday", "job:"+result, "append:later")
		export := w.call(n, "GET /websocket/transcript?session_id=friday", "", http.StatusOK, `é\"é`)
		if !strings.Contains(export, `"body_truncated":true`) || len(export) < 3500 || len(export) > 5000 {
			t.Errorf("the export has %d bytes: %s", len(export), export)
		}
	})
}

func TestDeletionOfAUserCoversTheFleetAndSaysWhatItCannot(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		for _, n := range []*nodetest.Node{ams, iad} {
			w.append(n, n.Name+"&user_id=ada", "1", http.StatusCreated)
			w.append(n, n.Name+"&user_id=ada:2", "1", http.StatusCreated)
		}
		w.append(iad, "plain", "1", http.StatusCreated)
		w.submit(iad, w.Target("tool.test").URL("/"), "session:later?user_id=ada", time.Minute)
		w.call(ams, "GET /websocket/transcript?session_id=iad&user_id=ada", "", http.StatusOK, `"append:1"`)
		w.call(ams, "GET /websocket/sessions?user_id=", "", http.StatusBadRequest, "user_id")

		const deletion = "DELETE /websocket/sessions?user_id=ada"
		w.call(ams, deletion+"&scope=region", "", http.StatusOK, `{"deleted":1,"other_regions":["iad"]}`)
		iad.Kill(nodetest.ProcessDeath)
		w.call(ams, deletion, "", http.StatusServiceUnavailable, "region iad")
		iad.Start()
		time.Sleep(30 * time.Second)
		w.call(ams, deletion, "", http.StatusOK, `{"deleted":1,"unattributed":1,"pending_jobs":1}`)
		w.call(ams, "DELETE /websocket/transcript?session_id=iad&user_id=ada:2", "", http.StatusOK, "key")
		w.expectHistory(iad, "user:ada%253A2:ams", "append:1")
		time.Sleep(time.Minute)
	})
}

func TestSessionWithABackendIsNoInboxForOtherCredentials(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n := w.Node("a")
		w.append(n, "chat", "1", http.StatusCreated)
		w.expectHistory(n, "chat", "append:1")
		c := &chat{world: w, id: "chat", cursor: "0-0", token: "ada"}
		conn := c.dial(n, http.StatusSwitchingProtocols)
		defer conn.CloseNow()
		c.id = "chat&backend=none"
		c.dial(n, http.StatusSwitchingProtocols).CloseNow()
		c.token = "bob"
		c.dial(n, http.StatusForbidden)
	})
}

func TestRegionThatHasGivenUpAnotherGetsItsMessagesAfterwards(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		w.append(ams, "s", "before", http.StatusCreated)
		time.Sleep(time.Second)
		w.Net.Cut(ams.Machine, iad.Machine)
		w.append(iad, "s", "during", http.StatusServiceUnavailable)
		time.Sleep(200 * time.Second)
		w.append(iad, "s", "during", http.StatusCreated)
		w.Net.Heal(ams.Machine, iad.Machine)
		time.Sleep(time.Minute)
		w.expectHistory(iad, "s", "transcript_lost", "append:during", "append:before")
	})
}
