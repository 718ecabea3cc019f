package valkeylog

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/internal/transcripttest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestMain(m *testing.M) { valkeytest.Main(m) }

var lasting = transcript.Retention{MaxEntries: 1000, TTL: time.Hour}

// streamOfS is the key of the session "s".
const streamOfS = "aqueduct:ws:043a718774c572bd8a25adbeb1bfcd5c0256ae11cecf9f9c3f925d0e52beaf89"

func start(t *testing.T, url string, r transcript.Retention, attempt time.Duration) *Store {
	l, err := link.New(link.Config{URL: url, Timeout: attempt, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Link: l, Prefix: "aqueduct:ws:", Retention: r, Shards: 2})
	done := make(chan error)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { <-done; l.Close() })
	return s
}

func add(t *testing.T, s *Store, session string, wait time.Duration) (transcript.Receipt, error) {
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	return s.Append(ctx, session, transcript.Batch{Writer: "w", Entries: []transcript.Entry{{
		Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: "e", CausedBy: "c", Payload: []byte(`{"n": 1}`),
		Generation: 3, RecordedAt: 1766689632123,
	}}})
}

func mustAdd(t *testing.T, s *Store, session string) transcript.Receipt {
	t.Helper()
	r, err := add(t, s, session, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestConformance(t *testing.T) {
	for name, run := range map[string]func(testing.TB) *valkeytest.Server{
		"server": func(t testing.TB) *valkeytest.Server { return valkeytest.Start(t) }, "cluster": valkeytest.StartCluster,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := run(t)
			transcripttest.Run(t, func(t *testing.T, r transcript.Retention) transcript.Store {
				return start(t, server.URL(), r, time.Minute)
			})
		})
	}
}

func TestStreamHasTheDocumentedLayout(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := start(t, server.URL(), lasting, time.Minute)
	command := transcript.Entry{Direction: transcript.FromClient, Type: protocol.TypeCommand, MessageID: "c", Payload: []byte("1")}
	r := mustAdd(t, s, "s")
	if _, err := s.Append(t.Context(), "s", transcript.Batch{Writer: "w", Entries: []transcript.Entry{command}}); err != nil {
		t.Fatal(err)
	}
	entries, _ := server.Do("XRANGE", streamOfS, "-", "+").AsXRangeSlices()
	want := fmt.Sprintf(`{%d-1 [{direction backend} {type event} {message_id e} {caused_by c} {payload {"n": 1}} {generation 3} {recorded_at 1766689632123}]}`, r.Epoch)
	if len(entries) != 2 || fmt.Sprint(entries[0]) != want {
		t.Errorf("the stream is %v, want two entries and first %s", entries, want)
	}
	keys, _ := server.Do("KEYS", "*").AsStrSlice()
	for _, key := range keys {
		if ttl, _ := server.Do("TTL", key).AsInt64(); ttl <= 0 || !strings.HasPrefix(key, "aqueduct:ws:") {
			t.Errorf("the key %s has the TTL %d", key, ttl)
		}
	}
}

func TestRepeatedAttemptsRecordOnce(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := start(t, server.URL(), lasting, 100*time.Millisecond)
	mustAdd(t, s, "s")
	server.Do("CLIENT", "PAUSE", "700", "WRITE") // attempts time out, and are all executed afterwards
	if r := mustAdd(t, s, "s"); r.Newest != 2 || r.Outcomes[0].Seq != 2 {
		t.Errorf("the receipt is %+v", r)
	}
	if r := mustAdd(t, s, "s"); r.Newest != 3 {
		t.Errorf("the next entry is number %d", r.Newest)
	}
}

func TestRefusalsAreRetriedUntilTheDeadline(t *testing.T) {
	for refusal, c := range map[string]struct{ cause, cure []string }{
		"OOM":       {[]string{"CONFIG", "SET", "maxmemory", "1"}, []string{"CONFIG", "SET", "maxmemory", "0"}},
		"READONLY":  {[]string{"REPLICAOF", "127.0.0.1", strconv.Itoa(valkeytest.FreePort(t))}, []string{"REPLICAOF", "NO", "ONE"}},
		"WRONGTYPE": {[]string{"SET", streamOfS, "text"}, []string{"DEL", streamOfS}},
	} {
		t.Run(refusal, func(t *testing.T) {
			t.Parallel()
			server := valkeytest.Start(t)
			s := start(t, server.URL(), lasting, time.Minute)
			if refusal == "OOM" { // with INFO, the script itself reports ErrFull
				server.Do("ACL", "SETUSER", "default", "-info")
			}
			server.Do(c.cause...)
			expectRefusal(t, s, refusal)
			if refusal == "WRONGTYPE" {
				mustAdd(t, s, "another session")
			}
			server.Do(c.cure...)
			if r := mustAdd(t, s, "s"); r.Newest != 1 {
				t.Errorf("the first recorded entry is number %d", r.Newest)
			}
		})
	}
}

// expectRefusal waits for an append that fails at its deadline and names the refusal.
func expectRefusal(t *testing.T, s *Store, refusal string) {
	t.Helper()
	wait := 50 * time.Millisecond
	valkeytest.Until(t, func() error {
		_, err := add(t, s, "s", wait)
		if err == nil {
			t.Fatal("the append succeeded")
		}
		if wait += 50 * time.Millisecond; !strings.Contains(err.Error(), refusal) {
			return err
		}
		return nil
	})
}

func TestLoadingAndMissingPasswordFailTheCall(t *testing.T) {
	t.Parallel()
	loading := valkeytest.NewStub(t, func([]string) string { return valkeytest.Error("LOADING Valkey is loading the dataset in memory") })
	expectRefusal(t, start(t, loading.URL(), lasting, time.Minute), "LOADING")
	locked := valkeytest.NewStub(t, func([]string) string { return valkeytest.Error("NOAUTH Authentication required.") })
	if _, err := start(t, locked.URL(), lasting, time.Minute).Open(t.Context(), "s"); err == nil || !strings.Contains(err.Error(), "NOAUTH") {
		t.Errorf("the error of Open is %v", err)
	}
}

func TestDamagedStreamsStartANewEpoch(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := start(t, server.URL(), lasting, time.Minute)
	last := mustAdd(t, s, "s")
	for _, damage := range [][]string{
		{"DEL", streamOfS},
		{"DEL", s.keysOf(transcript.KeyOf("s"))[1]},
		{"XADD", streamOfS, "999999999999999-0", "from", "a clock far in the future"},
	} {
		server.Do(damage...)
		r := mustAdd(t, s, "s")
		page, err := s.Read(t.Context(), "s", r.At(0), 10)
		if r.Epoch <= last.Epoch || err != nil || len(page.Entries) != 1 || page.Entries[0].Cursor != r.At(1) {
			t.Fatalf("after %v the epoch went from %d to %d, with %+v (%v)", damage, last.Epoch, r.Epoch, page, err)
		}
		last = r
	}
	if r := mustAdd(t, s, "s"); r.At(r.Newest) != last.At(2) {
		t.Errorf("with the clock far behind the epoch, %v is followed by %+v", last.At(1), r)
	}
}

func TestWatchersShareConnectionsAndSurviveARestart(t *testing.T) {
	t.Parallel()
	server := valkeytest.Start(t)
	s := start(t, server.URL(), lasting, time.Minute)
	wakes := make([]atomic.Int64, 50)
	var stops []func()
	for i := range wakes {
		stops = append(stops, s.Watch(strconv.Itoa(i), "follower", func() { wakes[i].Add(1) }))
	}
	allWoken := func(times int64) {
		t.Helper()
		valkeytest.Until(t, func() error {
			for i := range wakes {
				if wakes[i].Load() < times {
					return fmt.Errorf("watcher %d was not woken %d times", i, times)
				}
			}
			return nil
		})
	}
	allWoken(1)
	if list, _ := server.Do("CLIENT", "LIST", "TYPE", "pubsub").ToString(); strings.Count(list, "\n") != 2 {
		t.Errorf("the pub/sub connections are:\n%s", list)
	}
	server.Kill()
	server.Restart()
	allWoken(2)
	for _, stop := range stops {
		stop()
	}
	valkeytest.Until(t, func() error {
		if channels, _ := server.Do("PUBSUB", "CHANNELS").AsStrSlice(); len(channels) > 0 {
			return fmt.Errorf("%d channels are left", len(channels))
		}
		return nil
	})
}
