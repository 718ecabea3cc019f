package transcripts_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// page is an inbox socket with live=true.
type page struct {
	*world
	conn *websocket.Conn
	seen []string // a word for each message, but only one for the text of each start
	text string   // since the last start
}

func (w *world) openPage(n *nodetest.Node, session string) *page {
	w.t.Helper()
	options := &websocket.DialOptions{HTTPClient: w.client, Subprotocols: subprotocols}
	conn, _, err := websocket.Dial(w.t.Context(), n.URL()+"/websocket?backend=none&live=true&session_id="+session, options)
	if err != nil {
		w.t.Fatalf("%s at %s: %v", session, n.Name, err)
	}
	conn.SetReadLimit(-1)
	return &page{world: w, conn: conn}
}

// read takes the next message.
func (p *page) read(ctx context.Context) error {
	_, data, err := p.conn.Read(ctx)
	e, _ := protocol.Parse(data)
	switch {
	case e.Type == protocol.TypeEvent:
		p.seen = append(p.seen, "event")
	case e.Type == protocol.TypeError:
		p.seen = append(p.seen, string(e.Reason))
	case e.Type != protocol.TypeJob:
	case e.Gone:
		p.seen = append(p.seen, "gone")
	case e.Progress != nil:
		p.seen = append(p.seen, fmt.Sprintf("%d/%d", e.Progress.Finished, e.Progress.Total))
	case e.Attempt == 0:
		p.seen = append(p.seen, e.IdempotentKey)
	case e.Offset == 0:
		p.seen, p.text = append(p.seen, fmt.Sprint("attempt", e.Attempt)), e.Text
	case e.Offset == int64(len(p.text)):
		p.text += e.Text
	default:
		p.t.Errorf("got the offset %d after %d bytes", e.Offset, len(p.text))
	}
	return err
}

// shows reads until the page has seen exactly that, and has that text.
func (p *page) shows(seen, text string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Minute)
	defer cancel()
	for strings.Join(p.seen, " ") != seen || p.text != text {
		if err := p.read(ctx); err != nil {
			p.t.Fatalf("got %q with %.40q (%d bytes) and %v, want %q with %.40q", p.seen, p.text, len(p.text), err, seen, text)
		}
	}
}

func (p *page) cancel(id string) {
	p.conn.Write(p.t.Context(), websocket.MessageText, []byte(`{"type":"cancel","job_id":"`+id+`"}`))
}

// submitLive submits Ada's job with the key "answer".
func (w *world) submitLive(n *nodetest.Node, url, session string, edits ...func(*client.Submission)) string {
	w.t.Helper()
	s := client.Submission{
		UserID: "ada", IdempotentKey: "answer", Method: "GET", URL: url, StreamResponse: true, WebhookURL: "session:" + session,
	}
	for _, edit := range edits {
		edit(&s)
	}
	receipt, err := n.Client().Submit(w.t.Context(), s)
	if err != nil {
		w.t.Fatal(err)
	}
	return receipt.JobID
}

func inAnHour(s *client.Submission) { s.DelayMS = time.Hour.Milliseconds() }

// streamed is a response of unknown length, which ends with its connection.
func streamed(text string) nodetest.Reply { return nodetest.Raw("HTTP/1.1 200 OK\r\n\r\n" + text) }

// unfinished is a response that stops after a text.
func unfinished(text string) nodetest.Reply { return streamed(text).HangAfter(1 << 20) }

func TestLiveJobStartsAnewInAnotherRegionAfterACrash(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		ams, iad := w.twoRegions()
		model := w.Target("model.test")
		// The second run lasts until ams has seen iad return. A shorter one could show only its final event.
		model.Reply(unfinished("The first run"), streamed("Grüße 🌍").Trickle(500*time.Millisecond))
		p := w.openPage(ams, "chat")
		defer p.conn.CloseNow()
		w.submitLive(iad, model.URL("/"), "chat", func(s *client.Submission) { s.DelayMS = 100_000 })
		p.shows("answer attempt1", "The first run")
		bridged := w.openPage(iad, "chat")
		bridged.shows("answer attempt1", "The first run")
		bridged.conn.CloseNow()

		iad.Kill(nodetest.ProcessDeath)
		time.Sleep(3 * time.Second)
		iad.Start()
		p.shows("answer attempt1 attempt2 event", "Grüße 🌍")
	})
}

func TestJobBecomesLiveAfterItsSessionsNodeAndItsOwnWereDown(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		w.append(ams, "chat", "1", http.StatusCreated)
		time.Sleep(time.Second)
		ams.Kill(nodetest.ProcessDeath)
		began := time.Now()
		id := w.submitLive(iad, w.Target("model.test").URL("/"), "chat", inAnHour)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the submission took %v", took)
		}
		iad.Kill(nodetest.ProcessDeath)
		iad.Start()
		time.Sleep(5 * time.Second)
		ams.Start()
		time.Sleep(5 * time.Second)
		p := w.openPage(ams, "chat")
		defer p.conn.CloseNow()
		p.shows("event answer", "")
		p.cancel(id)
		p.shows("event answer event", "")
	})
}

func TestLiveJobFollowsItsTranscriptToAnotherNode(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		nodes := w.cluster("static", "", "a", "b", "c")
		session, user := w.chatOf("s", "b", "c", "a").id, w.chatOf("user", "a", "c", "b").id
		model := w.Target("model.test")
		model.Reply(unfinished("So far"))
		id := w.submitLive(nodes[0], model.URL("/"), session, func(s *client.Submission) { s.UserID = user })
		time.Sleep(time.Second)
		nodes[1].Stop()
		p := w.openPage(nodes[0], session)
		defer p.conn.CloseNow()
		p.shows("answer attempt1", "So far")
		p.cancel(id)
		p.shows("answer attempt1 event", "So far")
	})
}

func TestSlowSocketDelaysNeitherTheJobNorOtherSockets(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		n, model, text := w.Node("a"), w.Target("model.test"), strings.Repeat("wörds ", 100_000)
		model.Reply(nodetest.Text(text).Late(time.Second))
		slow, quick := w.openPage(n, "chat"), w.openPage(n, "chat")
		defer slow.conn.CloseNow()
		defer quick.conn.CloseNow()
		began := time.Now()
		w.submitLive(n, model.URL("/"), "chat")
		quick.shows("answer attempt1 event", text)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the quick socket took %v", took)
		}
		time.Sleep(20 * time.Second) // the API aborts a response that is not read for so long
		slow.shows("answer attempt1 event", text)
	})
}

func TestJobWithoutAFinalEventStopsBeingLive(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		p, other := w.openPage(ams, "chat"), w.openPage(ams, "other")
		defer p.conn.CloseNow()
		defer other.conn.CloseNow()
		id := w.submitLive(iad, w.Target("model.test").URL("/"), "chat", inAnHour)
		p.shows("answer", "")
		other.cancel(id)
		other.shows("not_live", "")

		w.Net.Cut(ams.Machine, iad.Machine)
		time.Sleep(10 * time.Second)
		w.call(iad, "POST /jobs/"+id+"/cancel", "", http.StatusOK, "cancelled")
		p.cancel(id)
		p.shows("answer cancel_failed", "")
		w.call(iad, "POST /jobs/"+id+"/webhook/cancel", "", http.StatusOK, "")
		w.Net.Heal(ams.Machine, iad.Machine)
		p.shows("answer cancel_failed gone", "")
		time.Sleep(time.Second)
		p.cancel(id)
		p.shows("answer cancel_failed gone not_live", "")
	})
}

func TestSocketShowsAGroupsProgressAndCancelsAllStages(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		ams, iad := w.twoRegions()
		tool := w.Target("tool.test")
		tool.Reply(nodetest.Hang())
		p := w.openPage(ams, "chat")
		defer p.conn.CloseNow()
		submit := func(key, group, after string) string {
			return w.submitLive(iad, tool.URL("/"), "", func(s *client.Submission) {
				s.IdempotentKey, s.Group, s.After, s.WebhookURL = key, group, after, ""
			})
		}
		search := submit("search", "q1", "")
		first, second := submit("first", "q2", "q1"), submit("second", "q2", "q1")
		id := w.submitLive(iad, tool.URL("/"), "chat", func(s *client.Submission) { s.After = "q2" })
		p.shows("answer 0/2", "")
		w.call(iad, "POST /jobs/"+first+"/cancel", "", http.StatusOK, "cancelled")
		p.shows("answer 0/2 1/2", "")
		p.cancel(search)
		p.shows("answer 0/2 1/2 not_live", "")

		began := time.Now()
		p.cancel(id)
		p.shows("answer 0/2 1/2 not_live event", "")
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the final event took %v", took)
		}
		time.Sleep(100 * time.Millisecond)
		for _, id := range []string{search, second, id} {
			w.call(ams, "GET /jobs/"+id, "", http.StatusOK, `"reason":"cancelled`)
		}
		if tool.Open() != 0 {
			t.Error("the search goes on")
		}
	})
}
