package pebblelog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/aquifer-fleet/aquifer/websocket/internal/transcripttest"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

var lasting = transcript.Retention{MaxEntries: 1000, TTL: time.Hour}

// start runs a store in the directory "db" until stop is called or the test ends.
func start(t testing.TB, cfg Config) (_ *Store, stop func()) {
	if cfg.Dir == "" {
		cfg.Dir = "db"
	}
	s := New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return s, stop
}

func add(t testing.TB, s *Store, session, payload string) (transcript.Receipt, error) {
	e := transcript.Entry{Direction: transcript.FromBackend, Type: protocol.TypeEvent, MessageID: "e", Payload: []byte(payload)}
	return s.Append(t.Context(), session, transcript.Batch{Entries: []transcript.Entry{e}})
}

func mustAdd(t *testing.T, s *Store, session, payload string) transcript.Receipt {
	t.Helper()
	r, err := add(t, s, session, payload)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestConformance(t *testing.T) {
	transcripttest.Run(t, func(t *testing.T, r transcript.Retention) transcript.Store {
		s, _ := start(t, Config{Dir: t.TempDir() + "/db", Retention: r})
		return s
	})
}

func TestUnusedStoreCreatesNoFile(t *testing.T) {
	fs := vfs.NewMem()
	_, stop := start(t, Config{FS: fs, Retention: lasting})
	stop()
	if files, _ := fs.List(""); len(files) > 0 {
		t.Errorf("files: %v", files)
	}
}

func TestAcknowledgedEntriesSurviveAPowerCut(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s, _ := start(t, Config{FS: fs, Retention: transcript.Retention{MaxEntries: 4, TTL: time.Hour}})
	for i := range 12 {
		r := mustAdd(t, s, "s", strconv.Itoa(i))
		after, stop := start(t, Config{FS: fs.CrashClone(vfs.CrashCloneCfg{}), Retention: lasting})
		page, err := after.Read(t.Context(), "s", r.At(r.Newest-1), 10)
		if err != nil || page.Bounds != r.Bounds || len(page.Entries) != 1 || string(page.Entries[0].Payload) != strconv.Itoa(i) {
			t.Fatalf("after %+v the recovered store has %+v (%v)", r, page, err)
		}
		stop()
	}
}

func TestWriteErrorsFailAppendsUntilTheDiskIsBack(t *testing.T) {
	for healthyWrites := range 80 { // reaches into the opening of the database and into the appends
		synctest.Test(t, func(t *testing.T) {
			var left atomic.Int64
			left.Store(int64(healthyWrites))
			fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileClose && left.Add(-1) < 0 {
					return syscall.ENOSPC
				}
				return nil
			}))
			s, _ := start(t, Config{FS: fs, Retention: lasting})
			var acknowledged uint64
			r, err := add(t, s, "s", "1")
			for ; err == nil; r, err = add(t, s, "s", "1") {
				acknowledged = r.Newest
			}
			time.Sleep(reopenPause)
			if _, again := add(t, s, "s", "1"); !errors.Is(err, syscall.ENOSPC) || !errors.Is(again, syscall.ENOSPC) {
				t.Fatalf("after %d writes the errors are %v and %v", healthyWrites, err, again)
			}
			left.Store(1 << 60)
			time.Sleep(reopenPause)
			if r = mustAdd(t, s, "s", "1"); r.Newest <= acknowledged || r.Newest > acknowledged+2 {
				t.Fatalf("after %d writes: %d entries were acknowledged, and the next is number %d", healthyWrites, acknowledged, r.Newest)
			}
		})
	}
}

func TestExpiredTranscriptsAreRemovedWithoutTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{FS: vfs.NewMem(), Retention: lasting}
		s, stop := start(t, cfg)
		for i := range 2*sweepLimit + 1 {
			mustAdd(t, s, strconv.Itoa(i), "1")
		}
		time.Sleep(59 * time.Minute)
		extended := mustAdd(t, s, "0", "2")
		stop()
		s, stop = start(t, cfg)
		time.Sleep(58 * time.Minute)
		if state, err := s.Open(t.Context(), "0"); err != nil || state.Bounds != extended.Bounds {
			t.Fatalf("the extended transcript is %+v (%v), want %+v", state, err, extended.Bounds)
		}
		time.Sleep(3 * time.Minute)
		stop()

		if keys := keysOf(t, cfg.FS); len(keys) > 0 {
			t.Errorf("keys are left: %q", keys)
		}
	})
}

// keysOf returns the keys of a closed database.
func keysOf(t *testing.T, fs vfs.FS) (keys []string) {
	db, err := pebble.Open("db", &pebble.Options{FS: fs, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	it, _ := db.NewIter(nil)
	defer it.Close()
	for more := it.First(); more; more = it.Next() {
		keys = append(keys, string(it.Key()))
	}
	return keys
}

func TestFullDiskRejectsEntriesUntilExpiryFreesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 24 << 20
		var s *Store
		ready := make(chan struct{})
		s, _ = start(t, Config{FS: vfs.NewMem(), Retention: lasting, Full: func() bool { <-ready; disk, _ := s.Usage(); return disk > limit }})
		close(ready)
		payload := make([]byte, 1<<20)
		var err error
		for i := 0; err == nil && i < 100; i++ {
			rand.Read(payload)
			_, err = add(t, s, "s", string(payload))
			time.Sleep(time.Second)
		}
		if !errors.Is(err, errFull) {
			t.Fatalf("the error is %v", err)
		}
		time.Sleep(lasting.TTL + time.Minute)
		mustAdd(t, s, "s", "1")
	})
}

func BenchmarkAppend(b *testing.B) {
	s, _ := start(b, Config{Dir: b.TempDir(), Retention: transcript.Retention{MaxEntries: 10000, TTL: time.Hour}})
	var sessions atomic.Int64
	payload := fmt.Sprintf("%0128d", 0)
	b.SetParallelism(32)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		session := strconv.FormatInt(sessions.Add(1), 10)
		for pb.Next() {
			if _, err := add(b, s, session, payload); err != nil {
				b.Error(err)
			}
		}
	})
}
