// Package sockets_test checks heartbeats, counters and the deletion of transcripts, at both nodes of a cluster.
package sockets_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// stage has a raw echo backend and the session "s". Requests go to entry, which may be the owner.
type stage struct {
	*testing.T
	fleet        *nodetest.Fleet
	entry, owner *nodetest.Node
}

func atEachNode(t *testing.T, test func(stage)) {
	member := func(c *node.Config) {
		c.Cluster.Enabled, c.Cluster.SelfID, c.Cluster.SelfAddr = true, c.NodeID, "http://"+c.NodeID+".test"
		c.Cluster.Members, c.Cluster.PeerSecret = []string{"a=http://a.test", "b=http://b.test"}, []string{"a secret of the two nodes"}
		c.WebSocket.DefaultUpstream, c.WebSocket.DefaultUpstreamProtocol = "ws://backend.test", protocol.UpstreamRaw
	}
	ranked := cluster.Rank([]cluster.Member{{ID: "a", State: cluster.Active}, {ID: "b", State: cluster.Active}}, "s")
	for i, name := range []string{"owner", "bridge"} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				nodes := []*nodetest.Node{f.Node(ranked[0].ID, member), f.Node(ranked[1].ID, member)}
				for _, n := range nodes {
					f.Until(time.Minute, "the node is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
				}
				s := stage{t, f, nodes[i], nodes[0]}
				listener, err := f.Net.Machine("backend.test").Process().Listen(t.Context(), "tcp", ":80")
				s.check(err)
				backend := &http.Server{Handler: http.HandlerFunc(s.echo)}
				go backend.Serve(listener)
				defer backend.Close()
				test(s)
			})
		})
	}
}

// echo drops its connection at the message "crash".
func (s stage) echo(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer conn.CloseNow()
	for {
		kind, data, err := conn.Read(s.Context())
		if err != nil || string(data) == `"crash"` {
			return
		}
		conn.Write(s.Context(), kind, data)
	}
}

func (s stage) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

type socket struct {
	stage
	conn *websocket.Conn
}

func (s stage) dial(query string) socket {
	s.Helper()
	conn, _, err := websocket.Dial(s.Context(), s.entry.URL()+"/websocket?session_id=s&on_gap=message&"+query, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: s.fleet.Transport("client.test")}, Subprotocols: []string{protocol.Subprotocol},
	})
	s.check(err)
	context.AfterFunc(s.Context(), func() { conn.CloseNow() })
	return socket{s, conn}
}

func (s socket) send(text string) {
	s.check(s.conn.Write(s.Context(), websocket.MessageText, fmt.Appendf(nil, `{"type":"command","message_id":%.9q,"payload":%[1]q}`, text)))
}

// until returns the next message that contains text. It may skip only statuses and confirmations.
func (s socket) until(text string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	for {
		_, data, err := s.conn.Read(ctx)
		s.check(err)
		e, _ := protocol.Parse(data)
		if e.Type != protocol.TypeCommandRecorded && strings.Contains(string(data), text) {
			return string(data)
		}
		if e.Type != protocol.TypeCommandRecorded && e.Type != protocol.TypeStatus {
			s.Fatalf("got %.200s, want %s", data, text)
		}
	}
}

// converse awaits the echo of text, and returns the query that resumes after it.
func (s socket) converse(text string) string {
	s.Helper()
	s.send(text)
	e, err := protocol.Parse([]byte(s.until(text)))
	s.check(err)
	return "after=" + e.StreamID.String()
}

func TestHeartbeatComesFirstAndEveryFiveSeconds(t *testing.T) {
	atEachNode(t, func(s stage) {
		c := s.dial("heartbeat=true")
		if first := c.until(""); first != `{"type":"heartbeat"}` {
			s.Fatalf("the first message is %s", first)
		}
		start := time.Now()
		for range 12 {
			c.until("heartbeat")
		}
		if took := time.Since(start).Round(time.Second); took != time.Minute {
			s.Errorf("12 heartbeats took %v", took)
		}
	})
}

func TestLongMessageComesInPartsOnlyOnRequest(t *testing.T) {
	atEachNode(t, func(s stage) {
		text := strings.Repeat("語", 10_000)
		s.dial("").converse(text)
		c, joined := s.dial("parts=true"), ""
		for _, prefix := range []byte("+++=") {
			part := c.until("語")
			if part[0] != prefix || !utf8.ValidString(part) {
				s.Fatalf("got the part %.20q, want valid UTF-8 after %c", part, prefix)
			}
			joined += part[1:]
		}
		if whole := s.dial("").until(text); joined != whole {
			s.Errorf("the parts have %d bytes, and differ from the message of %d", len(joined), len(whole))
		}
	})
}

func (s stage) deleteTranscript() error {
	return s.entry.Client().DeleteTranscript(s.Context(), client.TranscriptQuery{SessionID: "s"})
}

func (s stage) wantDeletionError(text string) {
	s.Helper()
	if err := s.deleteTranscript(); !strings.Contains(fmt.Sprint(err), text) {
		s.Errorf("the deletion returned %v, want %s", err, text)
	}
}

func TestDeletedTranscriptGivesAGap(t *testing.T) {
	atEachNode(t, func(s stage) {
		c := s.dial("")
		resume := c.converse("secret")
		c.conn.Close(websocket.StatusNormalClosure, "")
		time.Sleep(time.Second)
		s.check(s.deleteTranscript())
		s.owner.Kill(nodetest.ProcessDeath)
		if s.entry != s.owner {
			s.wantDeletionError("may remain")
		}
		s.owner.Start()
		time.Sleep(time.Minute)
		s.wantDeletionError("no transcript")
		s.dial(resume).until("replay_gap")
		s.dial("").converse("again")
	})
}

func TestLiveSessionContinuesAfterItsTranscriptIsDeleted(t *testing.T) {
	atEachNode(t, func(s stage) {
		holder := s.dial("")
		resume := holder.converse("secret")
		follower := s.dial(resume)
		follower.until(`"connected"`)
		s.check(s.deleteTranscript())
		holder.send("later")
		for _, c := range []socket{holder, follower, s.dial("")} {
			c.until("transcript_lost")
			c.until(`"message_id":"2"`) // of the same backend connection
		}
		s.dial(resume).until("replay_gap")
	})
}

func TestHealthCountsReconnectsGapsAndCutAnswers(t *testing.T) {
	atEachNode(t, func(s stage) {
		c := s.dial("")
		resume := c.converse("hello")
		c.conn.CloseNow()
		time.Sleep(2 * time.Minute)
		c = s.dial(resume)
		c.until("grace_expired") // long after the answer
		c.send("crash")
		c.until("backend_lost")
		s.dial("after=1-1").until("replay_gap")
		health, err := s.owner.Client().Health(s.Context())
		s.check(err)
		if want := (client.WebSockets{Clients: 1, Reconnects: 1, Gaps: 1, CutAnswers: 1}); health.WebSocket != want {
			s.Errorf("got %+v, want %+v", health.WebSocket, want)
		}
	})
}
