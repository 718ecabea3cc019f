package client_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// fixture is a client and a scripted node, joined by pipes in a synctest bubble.
type fixture struct {
	*client.Client
	t          *testing.T
	conns      chan net.Conn
	closed     chan struct{}
	handshakes chan *handshake
	result     chan error
	cancel     context.CancelFunc

	mu       sync.Mutex // guards messages
	messages []protocol.Envelope
}

// bubble runs test with a client that is not running yet.
func bubble(t *testing.T, cfg client.Config, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, conns: make(chan net.Conn), closed: make(chan struct{}), handshakes: make(chan *handshake)}
		cfg.URL, cfg.SessionID = "ws://node", "s"
		cfg.HTTPClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.dial}}
		var err error
		if f.Client, err = client.New(cfg); err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: f}
		go server.Serve(listener{f})
		defer server.Close()
		test(t, f)
	})
}

func (f *fixture) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case f.conns <- far:
		return near, nil
	case <-f.closed:
		return nil, net.ErrClosed
	}
}

type listener struct{ *fixture }

func (l listener) Addr() net.Addr { return &net.TCPAddr{} }
func (l listener) Close() error   { close(l.closed); return nil }
func (l listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// start runs the client with a handler that keeps each message, after check has accepted it.
func (f *fixture) start(check ...client.Handler) {
	var ctx context.Context
	ctx, f.cancel = context.WithCancel(f.t.Context())
	result, done := make(chan error, 1), make(chan struct{})
	f.result = result
	f.t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		result <- f.Run(ctx, func(e protocol.Envelope) error {
			for _, c := range check {
				if err := c(e); err != nil {
					return err
				}
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.messages = append(f.messages, e)
			return nil
		})
	}()
}

// wantHandled checks the messages that the handler has kept, except for statuses. Each is "type-or-reason message_id".
func (f *fixture) wantHandled(want ...string) {
	f.t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	var got []string
	for _, e := range f.messages {
		if e.Type == protocol.TypeError {
			e.Type = protocol.Type(e.Reason)
		}
		if e.Type != protocol.TypeStatus {
			got = append(got, strings.TrimSpace(fmt.Sprint(e.Type, " ", e.MessageID)))
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the handler got %q, want %q", got, want)
	}
}

func (f *fixture) queue(ids ...string) {
	f.t.Helper()
	for _, id := range ids {
		if _, err := f.Send(f.t.Context(), client.Command{ID: id, Payload: []byte(`1`)}); err != nil {
			f.t.Fatal(err)
		}
	}
}

// handshake is a request that waits for the test's response.
type handshake struct {
	*http.Request
	t    *testing.T
	w    http.ResponseWriter
	done chan struct{}
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := &handshake{Request: r, t: f.t, w: w, done: make(chan struct{})}
	select {
	case f.handshakes <- h:
	case <-f.closed:
		return
	}
	select {
	case <-h.done:
	case <-f.closed:
	}
}

// next returns the next handshake, which must resume after the given cursor.
func (f *fixture) next(after string) *handshake {
	f.t.Helper()
	select {
	case h := <-f.handshakes:
		if got := h.URL.Query().Get("after"); got != after {
			f.t.Errorf("after=%s, want %s", got, after)
		}
		return h
	case err := <-f.result:
		f.t.Fatalf("Run returned %v", err)
		return nil
	}
}

// nextWithin is next for a handshake that must come between least and most from now.
func (f *fixture) nextWithin(least, most time.Duration) *handshake {
	f.t.Helper()
	start := time.Now()
	h := f.next(f.Cursor().String())
	if took := time.Since(start); took < least || took > most {
		f.t.Errorf("reconnected after %v, want %v to %v", took, least, most)
	}
	return h
}

func (h *handshake) reject(status int, retryAfter, body string) {
	if retryAfter != "" {
		h.w.Header().Set("Retry-After", retryAfter)
	}
	h.w.WriteHeader(status)
	fmt.Fprint(h.w, body)
	close(h.done)
}

// peer is the node's end of a connection.
type peer struct {
	*websocket.Conn
	t        *testing.T
	commands chan string // message IDs, and the job IDs of cancellations; closed when the connection ends
	err      error       // why it ended
}

func (h *handshake) accept() *peer {
	h.t.Helper()
	defer close(h.done)
	conn, err := websocket.Accept(h.w, h.Request, &websocket.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
	if err != nil {
		h.t.Fatal(err)
	}
	p := &peer{Conn: conn, t: h.t, commands: make(chan string, 100)}
	go func() {
		defer close(p.commands)
		defer conn.CloseNow()
		for {
			var data []byte
			if _, data, p.err = conn.Read(context.Background()); p.err != nil {
				return
			}
			e, _ := protocol.Parse(data)
			p.commands <- e.MessageID + e.JobID
		}
	}()
	return p
}

func (p *peer) send(messages ...string) {
	p.t.Helper()
	for _, m := range messages {
		if err := p.Write(p.t.Context(), websocket.MessageText, []byte(m)); err != nil {
			p.t.Fatal(err)
		}
	}
	synctest.Wait()
}

// wantCommands checks the commands that have arrived since the last call.
func (p *peer) wantCommands(want ...string) {
	p.t.Helper()
	synctest.Wait()
	var got []string
	for len(p.commands) > 0 {
		got = append(got, <-p.commands)
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("the node got the commands %q, want %q", got, want)
	}
}

// closeCode waits for the end of the connection.
func (p *peer) closeCode() websocket.StatusCode {
	for range p.commands {
	}
	return websocket.CloseStatus(p.err)
}

func event(id, cursor string) string {
	return fmt.Sprintf(`{"type":"event","message_id":%q,"stream_id":%q,"payload":1}`, id, cursor)
}

func recorded(id, cursor string) string {
	return fmt.Sprintf(`{"type":"command_recorded","message_id":%q,"stream_id":%q}`, id, cursor)
}

func failed(reason, id, cursor string) string {
	return fmt.Sprintf(`{"type":"error","reason":%q,"message_id":%q,"stream_id":%q}`, reason, id, cursor)
}

func replayComplete(epoch string) string {
	return fmt.Sprintf(`{"type":"status","state":"replay_complete","epoch":%q}`, epoch)
}
