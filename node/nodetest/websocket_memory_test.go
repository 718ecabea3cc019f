package nodetest_test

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
	return wsMessage(kind, id, `"`+strings.Repeat("x", kilobytes<<10)+`"`)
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
		budget, s := &wsBudget{size: 4 << 20}, newWSStage(t, f)
		stop := serveWS(t, f, func(c *websocket.Config) { c.Memory = budget })
		s.respond(nil, wsEcho)
		clients := make([]*wsPeer, 25)
		for i := range clients {
			clients[i] = s.dial(wsProxyURL, fmt.Sprint("session_id=", i))
			clients[i].until("connected")
		}
		for _, client := range clients {
			go func() {
				for i := range 2 {
					_ = client.write(wsLarge("command", strconv.Itoa(i), 300))
				}
			}()
		}
		for _, client := range clients {
			for events := 0; events < 2; {
				if e, open := client.next(); !open {
					t.Fatal(client.err)
				} else if wsBrief(e) == fmt.Sprint("event ", events) {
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
		budget, s := &wsBudget{}, newWSStage(t, f)
		serveWS(t, f, func(c *websocket.Config) { c.Memory = budget })
		stalled, _ := s.open(wsProxyURL, "session_id=stalled")
		client, backend := s.open(wsProxyURL, "session_id=s")
		wsBeginMessage(stalled, 100)
		client.send(wsLarge("command", "c", 100))
		backend.expect("command c")
		if time.Sleep(11 * time.Second); budget.Available() != 0 {
			t.Errorf("%d bytes are taken", -budget.Available())
		}
		stalled.expectClose(-1)
	})
}

func wsBeginMessage(p *wsPeer, kilobytes int) {
	w, err := p.conn.Writer(context.Background(), ws.MessageText)
	if err == nil {
		_, err = w.Write(make([]byte, kilobytes<<10))
	}
	if synctest.Wait(); err != nil {
		p.t.Fatal(err)
	}
}

func TestWebSocketInputCountsAgainstTheNodesBudget(t *testing.T) {
	runWS(t, func(c *node.Config) { c.MemoryLimitMB = 1 << 20 }, func(t *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, _ := s.open(n.URL(), "session_id=s")
		wsBeginMessage(client, 900)
		resp, err := (&http.Client{Transport: s.transport}).Get(n.URL() + "/health")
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
		s := newWSStage(t, f)
		serveWS(t, f, func(c *websocket.Config) { c.Store = wsFullWhileQueued{c.Store} })
		s.refuse(http.Header{"Retry-After": {"60"}})
		client := s.dial(wsProxyURL, "session_id=s")
		client.until("reconnecting")
		client.command("c1")
		client.expect("command_recorded c1")
		client.command("c2")
		if reason := client.expectClose(protocol.CloseTryAgainLater); !strings.Contains(reason, "store_unavailable") {
			t.Errorf("after the store's timeout the reason is %s", reason)
		}

		s.refuse(nil)
		client = s.dial(wsProxyURL, "session_id=s")
		client.until("reconnecting")
		client.command("c2")
		s.respond(nil, nil)
		s.accept().expect("command c1", "command c2")
	})
}

func TestWebSocketBackendWaitsBeforeUndeliveredEventsAreTrimmed(t *testing.T) {
	runWS(t, func(c *node.Config) { c.WebSocket.StreamMaxBytes = 1 << 20 }, func(_ *testing.T, _ *nodetest.Fleet, n *nodetest.Node, s wsStage) {
		client, _ := s.try(n.URL(), "session_id=s")
		backend := s.accept()
		go func() {
			for i := range 40 {
				_ = backend.write(wsLarge("event", strconv.Itoa(i), 100))
			}
		}()
		time.Sleep(5 * time.Second)
		client.listen().until("connected")
		for i := range 40 {
			client.expect(fmt.Sprint("event ", i))
		}
		epoch := s.dial(n.URL(), "session_id=s").until("replaying").Epoch
		s.rejected(n.URL(), "session_id=s&after="+epoch+"-1", http.StatusConflict, "replay_gap")
	})
}

func TestWebSocketOnValkeyIsEncryptedAndLeavesRoom(t *testing.T) {
	v := newWSValkey(t, "--maxmemory", "16mb")
	key := "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32)
	a, _ := v.node(key)
	client, backend := v.open(a, "session_id=s")
	go func() {
		for i := range 100 {
			_ = backend.write(wsLarge("event", strconv.Itoa(i), 250))
		}
	}()
	var last protocol.Envelope
	for i := range 100 {
		last = client.expect(fmt.Sprint("event ", i))
	}
	v.valkey.Do("SET", "job", strings.Repeat("x", 3<<20)) // fails the test if Valkey is full

	withoutKey, _ := v.node()
	v.rejected(withoutKey, "session_id=s", http.StatusServiceUnavailable, "unavailable")
	b, _ := v.node(key)
	last.StreamID.Seq--
	v.dial(b, wsResume("s", last)).until("event 99")
}
