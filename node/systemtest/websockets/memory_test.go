package websockets_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// wsBudget is a memory budget that records its peak.
type wsBudget struct {
	mu               sync.Mutex
	size, used, peak int64
}

func (b *wsBudget) Available() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size - b.used
}

func (b *wsBudget) Charge(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += bytes
	b.peak = max(b.peak, b.used)
}

// wsProxyURL is the server of serveWS.
const wsProxyURL = "http://proxy.test"

// serveWS runs a server without a node, and returns the function that stops it. edit may wrap its store.
func serveWS(t *testing.T, f *nodetest.Fleet, edit func(*websocket.Config)) (stop func()) {
	process := f.Net.Machine("proxy.test").Process()
	l, err := process.Listen(t.Context(), "tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	store := pebblelog.New(pebblelog.Config{Dir: "db", FS: vfs.NewMem(), Retention: transcript.Retention{MaxEntries: 100, TTL: time.Hour}})
	cfg := websocket.Config{Store: store, Dial: process.Dial, SlowStartRPS: 20}
	edit(&cfg)
	proxy := websocket.New(cfg)
	server := &http.Server{Handler: proxy}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = store.Run(ctx) })
	wg.Go(func() { _ = server.Serve(l) })
	stop = sync.OnceFunc(func() {
		<-proxy.Shutdown(0, time.Second)
		cancel()
		server.Close()
		wg.Wait()
	})
	t.Cleanup(stop)
	return stop
}

func wsLarge(kind, id string, kilobytes int) string {
	return fixture.WSMessage(kind, id, `"`+strings.Repeat("x", kilobytes<<10)+`"`)
}

// wsEcho is a backend that reads no command until it has written the event for the one before.
func wsEcho(w http.ResponseWriter, r *http.Request) {
	conn, err := ws.Accept(w, r, &ws.AcceptOptions{Subprotocols: []string{protocol.Subprotocol}})
	if err != nil {
		return
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	for err == nil {
		var data []byte
		if _, data, err = conn.Read(context.Background()); err == nil {
			err = conn.Write(context.Background(), ws.MessageText, []byte(strings.Replace(string(data), `"command"`, `"event"`, 1)))
		}
	}
}

func TestWebSocketMessagesWaitForMemory(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		budget, s := &wsBudget{size: 4 << 20}, fixture.NewWSStage(t, f)
		stop := serveWS(t, f, func(c *websocket.Config) { c.Memory = budget })
		s.Respond(nil, wsEcho)
		clients := make([]*fixture.WSPeer, 25)
		for i := range clients {
			clients[i] = s.Dial(wsProxyURL, fmt.Sprint("session_id=", i))
			clients[i].Until("connected")
		}
		for _, client := range clients {
			go func() {
				for i := range 2 {
					_ = client.Write(wsLarge("command", strconv.Itoa(i), 300))
				}
			}()
		}
		for _, client := range clients {
			for events := 0; events < 2; {
				if e, open := client.Next(); !open {
					t.Fatal(client.Err)
				} else if fixture.WSBrief(e) == fmt.Sprint("event ", events) {
					events++
				}
			}
		}
		if synctest.Wait(); budget.Available() != budget.size {
			t.Errorf("idle sessions leave %d bytes", budget.Available())
		}
		if stop(); budget.peak > budget.size || budget.used != 0 {
			t.Errorf("the sessions took %d bytes, and still have %d", budget.peak, budget.used)
		}
	})
}

func TestWebSocketThatStopsWithinAMessageGivesUpItsMemory(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		budget, s := &wsBudget{}, fixture.NewWSStage(t, f)
		serveWS(t, f, func(c *websocket.Config) { c.Memory = budget })
		stalled, _ := s.Open(wsProxyURL, "session_id=stalled")
		client, backend := s.Open(wsProxyURL, "session_id=s")
		wsBeginMessage(stalled, 100)
		client.Send(wsLarge("command", "c", 100))
		backend.Expect("command c")
		if time.Sleep(11 * time.Second); budget.Available() != 0 {
			t.Errorf("%d bytes are taken", -budget.Available())
		}
		stalled.ExpectClose(-1)
	})
}

func wsBeginMessage(p *fixture.WSPeer, kilobytes int) {
	w, err := p.Conn.Writer(context.Background(), ws.MessageText)
	if err == nil {
		_, err = w.Write(make([]byte, kilobytes<<10))
	}
	if synctest.Wait(); err != nil {
		p.T.Fatal(err)
	}
}

func TestWebSocketInputCountsAgainstTheNodesBudget(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.MemoryLimitMB = 1 << 20 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, _ := s.Open(n.URL(), "session_id=s")
		wsBeginMessage(client, 900)
		resp, err := (&http.Client{Transport: s.Transport}).Get(n.URL() + "/health")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var health struct{ Admission map[string]any }
		if err := json.NewDecoder(resp.Body).Decode(&health); err != nil || health.Admission["memory_reserved_mb"] != 1.0 {
			t.Errorf("admission is %v (%v)", health.Admission, err)
		}
	})
}

// wsFullWhileQueued is a store that has no room for entries while a command is queued.
type wsFullWhileQueued struct{ transcript.Store }

func (s wsFullWhileQueued) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	if state, _ := s.Open(ctx, session); state.Queued > 0 && len(b.Entries) > 0 {
		return transcript.Receipt{}, transcript.ErrFull
	}
	return s.Store.Append(ctx, session, b)
}

func TestWebSocketForwardsQueuedCommandsWhileItWaitsForRoom(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := fixture.NewWSStage(t, f)
		serveWS(t, f, func(c *websocket.Config) { c.Store = wsFullWhileQueued{c.Store} })
		s.Refuse(http.Header{"Retry-After": {"60"}})
		client := s.Dial(wsProxyURL, "session_id=s")
		client.Until("reconnecting")
		client.Command("c1")
		client.Expect("command_recorded c1")
		client.Command("c2")
		if reason := client.ExpectClose(protocol.CloseTryAgainLater); !strings.Contains(reason, "store_unavailable") {
			t.Errorf("after the store's timeout the reason is %s", reason)
		}

		s.Refuse(nil)
		client = s.Dial(wsProxyURL, "session_id=s")
		client.Until("reconnecting")
		client.Command("c2")
		s.Respond(nil, nil)
		s.Accept().Expect("command c1", "command c2")
	})
}

func TestWebSocketBackendWaitsBeforeUndeliveredEventsAreTrimmed(t *testing.T) {
	fixture.RunWS(t, func(c *node.Config) { c.WebSocket.StreamMaxBytes = 1 << 20 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s fixture.WSStage) {
		client, _ := s.Try(n.URL(), "session_id=s")
		backend := s.Accept()
		go func() {
			for i := range 40 {
				_ = backend.Write(wsLarge("event", strconv.Itoa(i), 100))
			}
		}()
		time.Sleep(5 * time.Second)
		client.Listen().Until("connected")
		for i := range 40 {
			client.Expect(fmt.Sprint("event ", i))
		}
		epoch := s.Dial(n.URL(), "session_id=s").Until("replaying").Epoch
		s.Rejected(n.URL(), "session_id=s&after="+epoch+"-1", http.StatusConflict, "replay_gap")
	})
}

func TestWebSocketOnValkeyIsEncryptedAndLeavesRoom(t *testing.T) {
	v := fixture.NewWSValkey(t, "--maxmemory", "16mb")
	key := "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32)
	a, _ := v.Node(key)
	client, backend := v.Open(a, "session_id=s")
	go func() {
		for i := range 100 {
			_ = backend.Write(wsLarge("event", strconv.Itoa(i), 250))
		}
	}()
	var last protocol.Envelope
	for i := range 100 {
		last = client.Expect(fmt.Sprint("event ", i))
	}
	v.Valkey.Do("SET", "job", strings.Repeat("x", 3<<20)) // fails the test if Valkey is full

	withoutKey, _ := v.Node()
	v.Rejected(withoutKey, "session_id=s", http.StatusServiceUnavailable, "unavailable")
	b, _ := v.Node(key)
	last.StreamID.Seq--
	v.Dial(b, wsResume("s", last)).Until("event 99")
}
