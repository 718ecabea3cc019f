// Package answers_test tests that a WebSocket backend's answer outlasts absent clients, shutdowns and failures of the store.
package answers_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// world has a backend, and a load balancer that uses the first host that is up.
type world struct {
	*nodetest.Fleet
	t         *testing.T
	transport http.RoundTripper
	hosts     []string
	removed   atomic.Value // a host that the balancer no longer uses
	questions list         // that the backend has received
}

// list is safe for concurrent use.
type list struct {
	mu    sync.Mutex
	items []string
}

func (l *list) add(item string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, item)
}

func (l *list) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.items)
}

func run(t *testing.T, play func(t *testing.T, w *world)) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		w := &world{Fleet: f, t: t, transport: f.Transport("client.test")}
		w.serve("backend.test", http.HandlerFunc(w.backend))
		play(t, w)
	})
}

func (w *world) serve(host string, h http.Handler) {
	l, err := w.Net.Machine(host).Process().Listen(w.t.Context(), "tcp", ":80")
	if err != nil {
		w.t.Fatal(err)
	}
	server := &http.Server{Handler: h}
	go server.Serve(l)
	w.t.Cleanup(func() { server.Close() })
}

func (w *world) node(name string, edit ...func(*node.Config)) *nodetest.Node {
	w.hosts = append(w.hosts, name+".test")
	return w.Node(name, edit...)
}

func (w *world) RoundTrip(r *http.Request) (resp *http.Response, err error) {
	for _, host := range w.hosts {
		if host == w.removed.Load() {
			continue
		}
		r = r.Clone(r.Context())
		r.URL.Host = host
		if resp, err = w.transport.RoundTrip(r); err == nil && resp.StatusCode != http.StatusServiceUnavailable {
			return resp, nil
		} else if err == nil {
			resp.Body.Close()
		}
	}
	return nil, fmt.Errorf("none of %v is up", w.hosts)
}

// backend answers the question [count,milliseconds,padding] with so many tokens at that interval. It closes with a count from 4000
// on as the code. Its write timeout is 10 s.
func (w *world) backend(rw http.ResponseWriter, r *http.Request) {
	rw.Header().Set(protocol.HeaderMaxConnections, r.URL.Query().Get("max"))
	conn, err := ws.Accept(rw, r, &ws.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
	if err != nil {
		return
	}
	defer conn.CloseNow()
	for {
		_, question, err := conn.Read(w.t.Context())
		if err != nil {
			return
		}
		format := `"%s"`
		if e, err := protocol.Parse(question); err == nil {
			question, format = e.Payload, `{"type":"event","message_id":"e","caused_by":"`+e.MessageID+`","payload":"%s"}`
		}
		var count, interval, padding int
		fmt.Sscanf(string(question), "[%d,%d,%d]", &count, &interval, &padding)
		w.questions.add(strconv.Itoa(count))
		if count >= 4000 {
			conn.Close(ws.StatusCode(count), "")
		}
		go func() {
			for _, token := range tokens(count) {
				select {
				case <-time.After(time.Duration(interval) * time.Millisecond):
				case <-w.t.Context().Done():
				}
				ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
				err := conn.Write(ctx, ws.MessageText, fmt.Appendf(nil, format, token+strings.Repeat(" ", padding)))
				cancel()
				if err != nil {
					return
				}
			}
		}()
	}
}

func tokens(count int, then ...string) (all []string) {
	for i := range count {
		all = append(all, strconv.Itoa(i))
	}
	return append(all, then...)
}

// user is a client that lists its tokens, losses and errors.
type user struct {
	*client.Client
	t     *testing.T
	got   list
	stall time.Duration // at the first token
	leave func() error  // ends the run and returns its error
}

func (w *world) user(session string, edit ...func(*client.Config)) *user {
	cfg := client.Config{
		URL: "ws://balancer.test", SessionID: session, Upstream: "ws://backend.test", Raw: true,
		HTTPClient: &http.Client{Transport: w}, MaxBackoff: time.Second,
	}
	for _, e := range edit {
		e(&cfg)
	}
	c, err := client.New(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return &user{Client: c, t: w.t}
}

func (u *user) connect() *user {
	ctx, cancel := context.WithCancel(u.t.Context())
	done := make(chan error, 1)
	go func() { done <- u.Run(ctx, u.handle) }()
	u.leave = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	u.t.Cleanup(func() { u.leave() })
	return u
}

func (u *user) handle(e protocol.Envelope) error {
	switch {
	case e.Type == protocol.TypeEvent:
		u.got.add(strings.Trim(string(e.Payload[:min(len(e.Payload), 8)]), `" `))
		time.Sleep(u.stall)
		u.stall = 0
	case e.Type == protocol.TypeLoss, e.Type == protocol.TypeError:
		u.got.add(string(e.Reason))
	case e.State == protocol.StateUnrecorded:
		u.got.add(string(e.State))
	}
	return nil
}

// ask sends a question and waits for two seconds.
func (u *user) ask(count int, interval time.Duration) {
	u.Send(u.t.Context(), client.Command{Payload: fmt.Appendf(nil, "[%d,%d,0]", count, interval.Milliseconds())})
	time.Sleep(2 * time.Second)
}

func (u *user) expect(want ...string) {
	u.t.Helper()
	if got := u.got.all(); !slices.Equal(got, want) {
		u.t.Fatalf("got %v, want %v", got, want)
	}
}
