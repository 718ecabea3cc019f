package websockets_test

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
)

// shardedStore stands for a Valkey Cluster in virtual time. Sessions whose IDs start with "healthy" are on a shard that
// never fails.
type shardedStore struct {
	transcript.Store
	backAt atomic.Int64 // in Unix ns
	// failsAfter, if not 0, makes the next change of a session's connections begin an outage of that length.
	failsAfter atomic.Int64
}

func (s *shardedStore) failFor(d time.Duration) { s.backAt.Store(time.Now().Add(d).UnixNano()) }

func (s *shardedStore) ShardOf(session string) int {
	if strings.HasPrefix(session, "healthy") {
		return 1
	}
	return 2
}

// await returns after an outage. As with Valkey, the callers that retry most often are served first.
func (s *shardedStore) await(ctx context.Context, session string, retry time.Duration) error {
	for s.ShardOf(session) == 2 && time.Now().UnixNano() < s.backAt.Load() {
		if !ctxtime.Sleep(ctx, retry) {
			return ctx.Err()
		}
	}
	return nil
}

func (s *shardedStore) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	changes := b.Swap != nil && b.Swap.New != b.Swap.Old
	retry := 300 * time.Millisecond
	if !b.Claim { // a follower's
		retry = 10 * time.Millisecond
	}
	if err := s.await(ctx, session, retry); err != nil {
		return transcript.Receipt{}, err
	}
	if changes && s.failsAfter.Load() != 0 {
		s.failFor(time.Duration(s.failsAfter.Swap(0)))
	}
	return s.Store.Append(ctx, session, b)
}

func (s *shardedStore) Read(ctx context.Context, session string, after protocol.Cursor, limit int) (transcript.Page, error) {
	if err := s.await(ctx, session, 100*time.Millisecond); err != nil {
		return transcript.Page{}, err
	}
	return s.Store.Read(ctx, session, after, limit)
}

// outageStage has two servers that share a store. Each serves /websocket, and a site at /site.
type outageStage struct {
	fixture.WSStage
	store *shardedStore
}

func runOutage(t *testing.T, storeTimeout time.Duration, play func(s outageStage)) {
	t.Helper()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		retention := transcript.Retention{MaxEntries: 10_000, TTL: time.Hour}
		disk := pebblelog.New(pebblelog.Config{Dir: "db", FS: vfs.NewMem(), Retention: retention})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = disk.Run(ctx) })
		defer running.Wait()
		defer stop()
		s := outageStage{fixture.NewWSStage(t, f), &shardedStore{Store: disk}}
		for _, name := range []string{"a.test", "b.test"} {
			dial := f.Net.Machine(name).Process().Dial
			server := websocket.New(websocket.Config{
				Store: s.store, SharedStore: true, AllowUnrecorded: true, StoreTimeout: storeTimeout, Dial: dial,
				SlowStartRPS: 1000, ConnectRPS: 1000,
			})
			defer func() { <-server.Shutdown(0, time.Second) }()
			defer fixture.StartServer(t, f, name, asSiteOrGateway(server, dial))()
		}
		play(s)
	})
}

func asSiteOrGateway(server *websocket.Server, dial websocket.DialFunc) http.HandlerFunc {
	toBackend := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dial(ctx, network, "backend.test:80")
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/site") {
			limits := &sitesession.Limits{MaxMessageBytes: 1 << 20}
			site := &sitesession.Site{Route: "chat", Limits: limits, Dial: toBackend, Release: func() {}}
			r = r.WithContext(sitesession.NewContext(r.Context(), site))
		}
		server.ServeHTTP(w, r)
	}
}

func expectTook(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if took := time.Since(start); took < want || took > want+time.Second {
		t.Errorf("it took %v, want %v", took, want)
	}
}

func TestSessionWaitsOutAFailoverOfItsStore(t *testing.T) {
	runOutage(t, 0, func(s outageStage) {
		client, backend := s.Open("http://a.test", "session_id=s")
		s.store.failFor(40 * time.Second)
		wsFlood(backend, 500, 200)
		time.Sleep(40 * time.Second)
		wsExpectEvents(client, 0, 500)
	})
}

func TestWaitForTheStoreEnds(t *testing.T) {
	for setting, want := range map[time.Duration]time.Duration{0: 45 * time.Second, 5 * time.Second: 5 * time.Second} {
		runOutage(t, setting, func(s outageStage) {
			client, backend := s.Open("http://a.test", "session_id=s")
			s.store.failFor(time.Hour)
			start := time.Now()
			backend.Event("e")
			time.Sleep(want - time.Second)
			client.ExpectClose(protocol.CloseTryAgainLater)
			expectTook(s.T, start, want)
		})
	}
}

func TestEndingSessionDoesNotWaitForAFailover(t *testing.T) {
	runOutage(t, 0, func(s outageStage) {
		client, backend := s.Open("http://a.test", "session_id=s")
		s.store.failFor(time.Hour)
		client.Command("c")
		time.Sleep(time.Second)
		start := time.Now()
		client.Conn.CloseNow()
		backend.ExpectClose(1001)
		expectTook(s.T, start, 5*time.Second)
	})
}

func TestSessionAnswersItsBackendsPingsDuringAFailover(t *testing.T) {
	runOutage(t, 0, func(s outageStage) {
		_, backend := s.Open("http://a.test", "session_id=s")
		s.store.failFor(30 * time.Second)
		for i := range 1000 {
			backend.Event(strconv.Itoa(i))
			time.Sleep(20 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(s.T.Context(), time.Second)
		defer cancel()
		if err := backend.Conn.Ping(ctx); err != nil {
			s.T.Error(err)
		}
	})
}

func TestSessionThatMayGoUnrecordedDoesNotWaitForAFailover(t *testing.T) {
	runOutage(t, 0, func(s outageStage) {
		client, backend := s.Open("http://a.test", "session_id=s&on_store_failure=relay")
		s.store.failFor(time.Minute)
		start := time.Now()
		backend.Event("e")
		client.Expect("unrecorded", "event e")
		expectTook(s.T, start, 5*time.Second)
	})
}

// A page that has changed networks reads its backend's messages from the store.
func TestResumedPageWaitsOutAFailover(t *testing.T) {
	const query = "session_id=00000000-0000-4000-8000-000000000001&on_loss=close&on_store_failure=relay"
	for name, fail := range map[string]func(*shardedStore){
		"at any time":                      func(s *shardedStore) { s.failFor(20 * time.Second) },
		"before a heartbeat has an answer": func(s *shardedStore) { s.failsAfter.Store(int64(20 * time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			runOutage(t, 0, func(s outageStage) {
				first, backend := s.Open("http://a.test/site", query)
				backend.Send("before")
				seen := first.Expect("event 1")
				first.Conn.CloseNow()
				second := s.Dial("http://b.test/site", query+"&after="+seen.StreamID.String())
				second.Until("connected")
				fail(s.store)
				time.Sleep(6 * time.Second)
				backend.Send("during")
				time.Sleep(25 * time.Second)
				backend.Send("after")
				second.Expect("event 2", "event 3")
			})
		})
	}
}

func TestFailedShardDelaysNoSessionOfAnother(t *testing.T) {
	runOutage(t, 0, func(s outageStage) {
		var stalled []*fixture.WSPeer
		for i := range 520 { // more than the calls that may run at once
			_, backend := s.Open("http://a.test", "session_id=s"+strconv.Itoa(i))
			stalled = append(stalled, backend)
		}
		client, backend := s.Open("http://a.test", "session_id=healthy")
		s.store.failFor(20 * time.Second)
		for _, other := range stalled {
			other.Event("e")
		}
		time.Sleep(time.Second)
		start := time.Now()
		backend.Event("e")
		client.Expect("event e")
		s.Open("http://a.test", "session_id=healthy-new")
		expectTook(s.T, start, 0)
	})
}
