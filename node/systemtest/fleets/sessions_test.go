package fleets

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

type message struct {
	Type     string `json:"type"`
	ID       string `json:"message_id"`
	CausedBy string `json:"caused_by,omitempty"`
	Cursor   string `json:"stream_id,omitempty"`
	State    string `json:"state,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Payload  int    `json:"payload"`
}

var subprotocols = []string{"aqueduct.v1"}

const firstCursor = "0-0"

// chat is the backend of the sessions. It responds to each command with an event.
func (w *world) chat(rw http.ResponseWriter, r *http.Request, e event) {
	c, err := websocket.Accept(rw, r, &websocket.AcceptOptions{Subprotocols: subprotocols})
	if err != nil {
		return
	}
	defer c.CloseNow()
	var m message
	for wsjson.Read(r.Context(), c, &m) == nil {
		w.record(event{kind: commandRun, key: e.key, node: e.node, at: w.now(), id: m.ID})
		wsjson.Write(r.Context(), c, message{Type: "event", ID: "e" + m.ID, CausedBy: m.ID})
	}
}

// session is a client whose command n is due at second n. Unlike the product's clients, it hides no duplicate.
type session struct {
	task
	node      string
	cursor    string
	confirmed int      // commands
	nodes     []string // where the client was in each second
}

func (t task) converse() {
	s := &session{task: t, cursor: firstCursor}
	for !t.over.Load() {
		s.connect(received, 10+30*t.rand.Float64())
		sleep(0.25 + t.rand.Float64()/2)
	}
	s.connect(received, 8)
	s.cursor = firstCursor
	s.connect(replayed, 4)
}

// connect stays for a while, and records the backend's events as the given kind. It ignores those of its last two seconds, so that
// the next connection must replay them.
func (s *session) connect(kind eventKind, stay float64) {
	m, until := s.balance(s.rand, s.key.region(), false), s.now()+stay
	s.node = m.Name
	defer s.locate()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	silence := time.AfterFunc(seconds(clientTimeout), cancel)
	url := fmt.Sprintf("%s/websocket?session_id=%s.%d&after=%s", m.URL(), s.key, s.Seed, s.cursor)
	header := http.Header{"X-Aqueduct-Upstream-Url": {"ws://chat.test/?key=" + string(s.key)}}
	c, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: s.client, Subprotocols: subprotocols, HTTPHeader: header})
	if err != nil {
		s.note(disconnected, "", err.Error())
		if resp != nil && resp.StatusCode == http.StatusConflict {
			s.note(gap, "", s.cursor)
			s.cursor = firstCursor
		}
		return
	}
	defer c.CloseNow()
	time.AfterFunc(seconds(until-s.now()), func() { c.Close(websocket.StatusGoingAway, "") })
	if !s.over.Load() {
		go s.sendCommands(ctx, c, s.confirmed)
	}
	for {
		var got message
		if err := wsjson.Read(ctx, c, &got); err != nil {
			s.note(disconnected, "", err.Error())
			return
		}
		silence.Reset(seconds(clientTimeout))
		s.locate()
		switch {
		case got.Type == "command_recorded" && got.ID == strconv.Itoa(s.confirmed):
			s.record(event{kind: commandAck, key: s.key, node: s.nodes[s.confirmed], at: float64(s.confirmed), id: got.ID, status: http.StatusOK})
			s.confirmed++
		case oneOf(got.Type, "event", "loss") && s.now() < until-2:
			s.cursor = got.Cursor
			s.note(kind, got.CausedBy, got.Cursor+" "+got.Reason)
		case got.Type == "error":
			s.note(sessionError, got.ID, got.State+got.Reason)
		}
	}
}

// sendCommands sends each command when it is due, and closes the connection when the load ends.
func (s *session) sendCommands(ctx context.Context, c *websocket.Conn, first int) {
	for n := first; ; n++ {
		ctxtime.Sleep(ctx, time.Until(s.began.Add(seconds(float64(n)))))
		if s.over.Load() {
			c.Close(websocket.StatusGoingAway, "")
			return
		}
		if ctx.Err() != nil || wsjson.Write(ctx, c, message{Type: "command", ID: strconv.Itoa(n)}) != nil {
			return
		}
	}
}

// locate attributes the seconds up to now to the current node.
func (s *session) locate() {
	for len(s.nodes) <= int(s.now()) {
		s.nodes = append(s.nodes, s.node)
	}
}

func (s *session) note(kind eventKind, id, text string) {
	s.record(event{kind: kind, key: s.key, node: s.node, at: s.now(), id: id, text: text})
}
