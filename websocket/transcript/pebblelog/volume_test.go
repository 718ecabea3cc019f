package pebblelog

import (
	"crypto/rand"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// crampedFS is a small volume that reports some free space. Its writes always succeed.
type crampedFS struct {
	vfs.FS
	free atomic.Uint64
}

func newCrampedFS() *crampedFS {
	fs := &crampedFS{FS: vfs.NewMem()}
	fs.free.Store(smallVolume)
	return fs
}

func (fs *crampedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: smallVolume, AvailBytes: fs.free.Load()}, nil
}

func expectNewest(t *testing.T, s *Store, session string, r transcript.Receipt) {
	t.Helper()
	state, err := s.Open(t.Context(), session)
	if err != nil || state.Bounds != r.Bounds {
		t.Fatalf("the transcript is %+v (%v), want %+v", state, err, r.Bounds)
	}
	if page, err := s.Read(t.Context(), session, r.At(r.Newest-1), 1); err != nil || len(page.Entries) != 1 {
		t.Fatalf("got %d entries (%v), want the newest", len(page.Entries), err)
	}
}

func TestCompactionsWithoutRoomStopWritesButNoReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrampedFS()
		s, _ := start(t, Config{FS: fs, Retention: lasting})
		last := mustAdd(t, s, "s", "1")
		fs.free.Store(1 << 20)
		noise := make([]byte, 200<<10)
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			rand.Read(noise)
			var r transcript.Receipt
			if r, err = add(t, s, "s", string(noise)); err == nil {
				last = r
			}
			time.Sleep(time.Second)
		}
		if !errors.Is(err, syscall.ENOSPC) || !s.Unwritable() {
			t.Fatalf("the error is %v", err)
		}
		time.Sleep(30 * time.Minute)
		expectNewest(t, s, "s", last)
		fs.free.Store(smallVolume)
		time.Sleep(2 * sweepRetry)
		if s.Unwritable() {
			t.Error("the store is still unwritable")
		}
		if r := mustAdd(t, s, "s", "1"); r.Newest != last.Newest+1 {
			t.Errorf("entry %d follows %d", r.Newest, last.Newest)
		}
	})
}

func TestStoreStartsForReadingOnAFullVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newCrampedFS()
		s, stop := start(t, Config{FS: fs, Retention: lasting})
		last := mustAdd(t, s, "s", "only in the log")
		stop()
		fs.free.Store(0)
		s, _ = start(t, Config{FS: fs, Retention: lasting})
		failures := make(chan error, 20)
		for range cap(failures) {
			go func() {
				_, err := add(t, s, "s", "rejected")
				failures <- err
			}()
		}
		for range cap(failures) {
			expectNewest(t, s, "s", last)
			if err := <-failures; !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("the error of an append is %v", err)
			}
		}
		fs.free.Store(smallVolume)
		time.Sleep(reopenPause)
		if r := mustAdd(t, s, "s", "2"); r.Newest != 2 {
			t.Errorf("the next entry is number %d", r.Newest)
		}
	})
}
