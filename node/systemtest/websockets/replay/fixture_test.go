// Package replay_test tests the recorded WebSockets at a route's port.
package replay_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// world has the site chat.test, whose backend takes any cookie "login" that is not revoked.
type world struct {
	*nodetest.Fleet
	t *testing.T

	mu         sync.Mutex // guards the fields below
	handshakes []*http.Request
	received   []string         // "login: message"
	revoked    map[string]int   // a login's HTTP status, or the code with which its sockets close after the upgrade
	loginPage  http.HandlerFunc // serves /me
}

func run(t *testing.T, play func(w *world)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) { runIn(t, f, play) })
}

func runIn(t *testing.T, f *nodetest.Fleet, play func(w *world)) {
	w := &world{Fleet: f, t: t, revoked: map[string]int{}}
	l, err := f.Net.Machine("backend.test").Process().Listen(t.Context(), "tcp", ":80")
	w.check(err)
	server := &http.Server{Handler: http.HandlerFunc(w.backend)}
	go server.Serve(l)
	defer server.Close()
	play(w)
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func locked[T any](w *world, read func() T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return read()
}

func (w *world) revoke(login string, code int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.revoked[login] = code
}

func (w *world) handshakeCount() int { return locked(w, func() int { return len(w.handshakes) }) }

func (w *world) expectReceived(want ...string) {
	w.t.Helper()
	time.Sleep(time.Second)
	if got := locked(w, func() []string { return slices.Clone(w.received) }); !slices.Equal(got, want) {
		w.t.Errorf("the backend received %q, want %q", got, want)
	}
}

// backend echoes a message, except "count N", which gets a number each second,
// "pings N", which gets those of Engine.IO, "think SECONDS", "size N", "close CODE" and "crash".
func (w *world) backend(rw http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/me" {
		locked(w, func() http.HandlerFunc { return w.loginPage })(rw, r)
	}
	if r.Header.Get("Upgrade") == "" {
		return
	}
	var login string
	if c, err := r.Cookie("login"); err == nil {
		login = c.Value
	}
	refusal := locked(w, func() int { w.handshakes = append(w.handshakes, r); return w.revoked[login] })
	if refusal != 0 && refusal < 1000 {
		rw.WriteHeader(refusal)
		return
	}
	rw.Header().Set("Set-Cookie", "seen=1")
	conn, err := websocket.Accept(rw, r, &websocket.AcceptOptions{Subprotocols: []string{"chat"}, InsecureSkipVerify: true})
	if err != nil {
		return
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	if refusal != 0 {
		time.Sleep(50 * time.Millisecond) // a lookup in the database
		if r.URL.Query().Has("explain") {
			conn.Write(w.t.Context(), websocket.MessageText, []byte("please log in"))
		}
		conn.Close(websocket.StatusCode(refusal), "log in")
	}
	for w.serveMessage(conn, login) {
	}
}

func (w *world) serveMessage(conn *websocket.Conn, login string) bool {
	ctx := w.t.Context()
	_, data, err := conn.Read(ctx)
	if code := websocket.CloseStatus(err); code >= 3000 || code == websocket.StatusGoingAway && login == "leaving" {
		data = fmt.Append(nil, "closed ", int(code))
	} else if err != nil {
		return false
	}
	locked(w, func() bool { w.received = append(w.received, fmt.Sprintf("%s: %.20s", login, data)); return true })
	verb, number, _ := strings.Cut(string(data), " ")
	switch n, _ := strconv.Atoi(number); verb {
	case "crash", "closed":
		return false
	case "close":
		conn.Close(websocket.StatusCode(n), "bye")
	case "think":
		time.Sleep(time.Duration(n) * time.Second)
		conn.Write(ctx, websocket.MessageText, data)
	case "size":
		conn.Write(ctx, websocket.MessageText, []byte(strings.Repeat("x", n)))
	case "pings":
		go func() {
			for i := 0; i < n && ctxtime.Sleep(ctx, 3*time.Second); i++ {
				conn.Write(ctx, websocket.MessageText, []byte("2"))
			}
		}()
	case "count":
		go func() {
			for i := 1; i <= n && conn.Write(ctx, websocket.MessageText, []byte(strconv.Itoa(i))) == nil; i++ {
				ctxtime.Sleep(ctx, time.Second)
			}
		}()
	default:
		conn.Write(ctx, websocket.MessageText, data)
	}
	return true
}

func site(edit ...func(*node.Route)) func(*node.Config) {
	return func(c *node.Config) {
		r := node.Route{URL: "http://backend.test", Listen: ":3000", Anonymous: true, Replay: true, LoginCookie: "login"}
		for _, f := range edit {
			f(&r)
		}
		c.Routes = map[string]node.Route{"chat": r}
		c.Targets.Default.RPS, c.Targets.Default.MaxConcurrent = 10_000, 100
	}
}

// cluster starts the members of a static cluster.
func (w *world) cluster(names ...string) []*nodetest.Node { return w.clusterOf(site(), names...) }

func (w *world) clusterOf(routes func(*node.Config), names ...string) (nodes []*nodetest.Node) {
	for _, name := range names {
		nodes = append(nodes, w.Node(name, routes, func(c *node.Config) {
			c.Cluster.Enabled, c.Cluster.SelfAddr, c.Cluster.PeerSecret = true, "http://"+name+".test", []string{"a secret of all the nodes"}
			for _, member := range names {
				c.Cluster.Members = append(c.Cluster.Members, member+"=http://"+member+".test")
			}
		}))
	}
	time.Sleep(15 * time.Second)
	return nodes
}

func uuid(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }

// visit describes a handshake as ResumingWebSocket makes it. Empty fields have defaults.
type visit struct {
	id, login, after            string
	machine, host, origin, path string
	params                      string // replaces those of ResumingWebSocket
	header                      http.Header
}

func (w *world) dial(n *nodetest.Node, v visit) (*websocket.Conn, *http.Response, error) {
	header := http.Header{"Origin": {cmp.Or(v.origin, "https://chat.test")}, "Cookie": {"theme=dark; login=" + v.login}}
	maps.Copy(header, v.header)
	url := fmt.Sprintf("http://%s.test:3000%s&aqueduct_session_id=%s&aqueduct_after=%s&%s", n.Name, cmp.Or(v.path, "/chat?room=1"), v.id, v.after,
		cmp.Or(v.params, "aqueduct_on_gap=message&aqueduct_on_loss=close&aqueduct_on_store_failure=relay"))
	return websocket.Dial(w.t.Context(), url, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: w.Transport(cmp.Or(v.machine, "phone.test"))}, HTTPHeader: header, Host: cmp.Or(v.host, "chat.test"),
		Subprotocols: []string{protocol.Subprotocol, "chat"},
	})
}

// tab is a socket. A goroutine reads it, so that it responds to pings.
type tab struct {
	*world
	visit
	conn     *websocket.Conn
	response *http.Response
	messages chan protocol.Envelope
	sent     int
}

func (w *world) open(n *nodetest.Node, v visit) *tab {
	w.t.Helper()
	conn, resp, err := w.dial(n, v)
	w.check(err)
	conn.SetReadLimit(-1)
	context.AfterFunc(w.t.Context(), func() { conn.CloseNow() })
	b := &tab{world: w, visit: v, conn: conn, response: resp, messages: make(chan protocol.Envelope, 1000)}
	go func() {
		for {
			_, data, err := conn.Read(context.Background())
			if err != nil {
				closed, _ := errors.AsType[websocket.CloseError](err)
				b.messages <- protocol.Envelope{Type: "close", Code: int(closed.Code)}
				return
			}
			e, _ := protocol.Parse(data)
			b.messages <- e
		}
	}()
	return b
}

// resume cuts the socket, and opens the next at n.
func (b *tab) resume(n *nodetest.Node) *tab {
	b.t.Helper()
	b.conn.CloseNow()
	return b.open(n, b.visit)
}

func (b *tab) send(text string) { b.sendAs(protocol.TypeCommand, text) }

func (b *tab) sendAs(kind protocol.Type, text string) {
	b.t.Helper()
	b.sent++
	e := protocol.Envelope{Type: kind, MessageID: fmt.Sprintf("%p-%d", b, b.sent), Payload: protocol.RawPayload([]byte(text), !utf8.ValidString(text))}
	b.check(b.conn.Write(b.t.Context(), websocket.MessageText, e.AppendJSON(nil)))
}

// next describes the next message that a page would notice.
func (b *tab) next() string {
	for {
		var e protocol.Envelope
		select {
		case e = <-b.messages:
		case <-time.After(time.Minute):
			return "nothing"
		}
		if e.MovesCursor() {
			b.after = e.StreamID.String()
		} else if e.State == protocol.StateReplayComplete && b.after == "" {
			b.after = e.Epoch + "-0"
		}
		text, _, _ := protocol.RawMessage(e.Payload)
		switch {
		case e.Type == protocol.TypeEvent:
			return string(text)
		case e.Type == protocol.TypeCommand:
			return "sent " + string(text)
		case e.State == protocol.StateConnected, e.State == protocol.StateUnrecorded:
			return string(e.State)
		case e.Type == protocol.TypeLoss, e.Type == protocol.TypeError, e.Type == "close":
			return strings.Join(strings.Fields(fmt.Sprint(e.Type, " ", e.Reason, " ", e.Code)), " ")
		}
	}
}

func (b *tab) expect(want ...string) *tab {
	b.t.Helper()
	for _, text := range want {
		if got := b.next(); got != text {
			b.t.Fatalf("got %.80q, want %.80q of %.80q", got, text, want)
		}
	}
	return b
}

// say sends a message, and expects its echo.
func (b *tab) say(text string) *tab {
	b.t.Helper()
	b.send(text)
	return b.expect(text)
}
