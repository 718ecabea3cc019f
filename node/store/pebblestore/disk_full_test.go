package pebblestore_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// smallVolume is a store on a volume of 64 MB.
type smallVolume struct {
	t      *testing.T
	fs     *faultFS
	o      pebblestore.Options
	s      *pebblestore.Store
	jobs   []*job.Job // acknowledged
	ids    []job.ID   // includes jobs that were not acknowledged
	at     map[job.ID]job.Entry
	random *rand.ChaCha8
}

// onVolume runs a test in both modes. Under -short it runs the default mode only, because filling a volume is slow.
func onVolume(t *testing.T, test func(t *testing.T, v *smallVolume)) {
	for name, o := range modes {
		if testing.Short() && name != "flush" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := &smallVolume{
					t: t, fs: newFaultFS(vfs.NewMem()), o: o, at: map[job.ID]job.Entry{}, random: rand.NewChaCha8([32]byte{1}),
				}
				v.fs.resize(64 << 20)
				v.o.Dir, v.o.FS = "data", v.fs
				v.open()
				defer func() {
					v.fs.resize(64 << 20)
					v.close()
				}()
				test(t, v)
			})
		})
	}
}

func (v *smallVolume) open() {
	v.t.Helper()
	s, err := pebblestore.Open(v.t.Context(), v.o)
	if err != nil {
		v.t.Fatal(err)
	}
	v.s = s
}

func (v *smallVolume) close() {
	v.t.Helper()
	if err := v.s.Close(); err != nil {
		v.t.Fatal(err)
	}
}

// insert adds a job with a body that does not compress.
func (v *smallVolume) insert(ctx context.Context) error {
	j := benchJob(int64(len(v.jobs)))
	j.Request.Body = make([]byte, 100_000)
	if _, err := v.random.Read(j.Request.Body); err != nil {
		return err
	}
	v.ids = append(v.ids, j.ID)
	in, err := v.s.Insert(ctx, j, store.Default)
	if err == nil {
		v.jobs = append(v.jobs, j)
		v.at[j.ID] = in.Entry
	}
	return err
}

// insertSoon retries an insert until the store accepts it.
func (v *smallVolume) insertSoon() {
	v.t.Helper()
	var err error
	for range 60 {
		if err = v.insert(v.t.Context()); !errors.Is(err, store.ErrFull) {
			break
		}
		time.Sleep(time.Second)
	}
	if err != nil {
		v.t.Fatalf("insert after there is room again: %v", err)
	}
}

// fill inserts jobs until the disk is full. Each insert has a timeout, because the last one may block on space that is reserved
// for compactions.
func (v *smallVolume) fill() {
	v.t.Helper()
	for range 2000 {
		ctx, cancel := context.WithTimeout(v.t.Context(), time.Minute)
		err := v.insert(ctx)
		cancel()
		switch {
		case errors.Is(err, store.ErrFull):
			return
		case err != nil:
			v.t.Fatal(err)
		}
	}
	v.t.Fatal("the disk does not get full")
}

// runJob finishes an accepted job and its webhook delivery.
func (v *smallVolume) runJob(ctx context.Context, j *job.Job) error {
	st, _ := job.State{}.Begin(1)
	if err := v.s.Begin(ctx, v.at[j.ID], st, time.Now()); err != nil {
		return err
	}
	next, _ := st.Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: 1_800_000})
	if _, err := v.s.Finish(ctx, store.Finish{Job: j, Next: next}); err != nil {
		return err
	}
	return v.s.Settle(ctx, j.ID, job.Webhook{State: job.WebhookDelivered})
}

// check verifies that every acknowledged job exists and that no unknown job is queued.
func (v *smallVolume) check() {
	v.t.Helper()
	for _, j := range v.jobs {
		if _, err := v.s.Get(v.t.Context(), j.ID); err != nil {
			v.t.Fatalf("acknowledged job is lost: %v", err)
		}
	}
	if err := storetest.CheckPlaces(v.t.Context(), v.s, v.ids); err != nil {
		v.t.Fatal(err)
	}
}

// On a full disk, accepted jobs continue. The store accepts new jobs again once there is space.
func TestFullDiskRejectsNewJobsAndRecovers(t *testing.T) {
	onVolume(t, func(t *testing.T, v *smallVolume) {
		v.fs.resize(24 << 20) // other programs use the rest
		v.fill()
		if len(v.jobs) < 60 {
			t.Fatalf("only %d jobs of 100 kB fit", len(v.jobs))
		}
		v.check()
		stuck := time.AfterFunc(time.Minute, func() { // fails instead of hanging
			t.Error("accepted jobs wait for space")
			v.fs.resize(64 << 20)
		})
		for _, j := range v.jobs[:40] {
			if err := v.runJob(t.Context(), j); err != nil {
				t.Fatalf("an accepted job cannot go on: %v", err)
			}
		}
		stuck.Stop()
		if err := v.insert(t.Context()); !errors.Is(err, store.ErrFull) {
			t.Fatalf("insert on a full disk: %v", err)
		}
		duplicate, err := v.s.Insert(t.Context(), v.jobs[50], store.Default)
		if err != nil || duplicate.Holder == nil {
			t.Fatalf("duplicate on a full disk: %v, %v", duplicate, err)
		}
		v.fs.resize(30 << 20)
		v.insertSoon()
		v.close()
		v.open()
		v.check()
	})
}

// A store opens on a disk with no free space, because deleting the ballast frees some.
func TestOpenOnFullDiskUsesBallast(t *testing.T) {
	onVolume(t, func(t *testing.T, v *smallVolume) {
		v.fs.resize(20 << 20)
		v.fill()
		v.close()
		v.fs.resize(0)
		v.open()
		v.check()
		for _, j := range v.jobs[:10] {
			if err := v.runJob(t.Context(), j); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// If there is no space to open the store, Open logs the cause and returns ErrFull when its context ends.
func TestOpenWithoutSpaceReturnsErrFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, leave := range map[string]func(*faultFS){
			"for any file": func(fs *faultFS) { fs.resize(1) },
			"in the log": func(fs *faultFS) {
				fs.setFault(func(op, name string) error {
					if op == "write" && strings.HasSuffix(name, ".log") {
						return syscall.ENOSPC
					}
					return nil
				})
			},
		} {
			fs := newFaultFS(vfs.NewMem())
			leave(fs)
			o := modes["sync"]
			var log bytes.Buffer
			o.Dir, o.FS, o.Logger = "data", fs, slog.New(slog.NewTextHandler(&log, nil))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := pebblestore.Open(ctx, o)
			cancel()
			if !errors.Is(err, store.ErrFull) {
				t.Errorf("open without room %s: %v", name, err)
			}
			if n := strings.Count(log.String(), "disk is full: the store waits for room"); n < 2 || n > 7 {
				t.Errorf("open without room %s: said %d times in a minute:\n%s", name, n, log.String())
			}
		}
	})
}

// failWritesFull makes every write fail with ENOSPC, even after the ballast is released.
func (v *smallVolume) failWritesFull() {
	v.fs.setFault(func(op, _ string) error {
		if op == "write" {
			return syscall.ENOSPC
		}
		return nil
	})
}

// If the disk is full even without the ballast, writes block, callers with a deadline get ErrFull, and reads continue. The blocked
// writes complete once there is space.
func TestWritesBlockWhenBallastIsExhausted(t *testing.T) {
	onVolume(t, func(t *testing.T, v *smallVolume) {
		for range 30 {
			if err := v.insert(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		v.failWritesFull()
		for range 10 {
			for name, change := range map[string]func(context.Context) error{
				"insert": v.insert,
				"life":   func(ctx context.Context) error { return v.runJob(ctx, v.jobs[0]) },
			} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if err := change(ctx); !errors.Is(err, store.ErrFull) {
					t.Fatalf("%s without room: %v", name, err)
				}
				cancel()
			}
		}
		waiting := make(chan error)
		go func() { waiting <- v.runJob(t.Context(), v.jobs[1]) }()
		time.Sleep(10 * time.Second)
		v.check()
		v.fs.setFault(nil)
		if err := <-waiting; err != nil {
			t.Fatalf("a change that waited for room: %v", err)
		}
		v.insertSoon()
	})
}

// Close unblocks the writes that are waiting for space, and loses nothing that was acknowledged.
func TestCloseUnblocksWritesOnFullDisk(t *testing.T) {
	onVolume(t, func(t *testing.T, v *smallVolume) {
		for range 30 {
			if err := v.insert(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		v.failWritesFull()
		waiting := make(chan error)
		go func() { waiting <- v.runJob(context.Background(), v.jobs[0]) }()
		time.Sleep(time.Second)
		v.close()
		if err := <-waiting; !errors.Is(err, store.ErrClosed) {
			t.Fatalf("a change that waited when the store closed: %v", err)
		}
		v.fs.setFault(nil)
		v.open()
		v.check()
	})
}

// After a failed WAL or manifest write, the store rejects all writes while reads continue. Reopening recovers everything that was
// acknowledged.
func TestFailedWriteFreezesStore(t *testing.T) {
	broken := syscall.EIO
	for _, test := range []struct{ name, op, suffix string }{
		{"log write", "write", ".log"}, {"log sync", "sync", ".log"}, {"manifest", "write", "MANIFEST"},
	} {
		t.Run(test.name, func(t *testing.T) {
			onVolume(t, func(t *testing.T, v *smallVolume) {
				if v.o.FlushInterval > 0 && test.op == "sync" {
					return // see TestFailedBackgroundSyncRaisesLagUntilFlush
				}
				for range 20 {
					if err := v.insert(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				v.fs.setFault(func(op, name string) error {
					if op == test.op && strings.Contains(name, test.suffix) {
						return broken
					}
					return nil
				})
				var err error
				for range 100 {
					if err = v.insert(t.Context()); err != nil {
						break
					}
				}
				if !errors.Is(err, broken) {
					t.Fatalf("insert on a broken disk: %v", err)
				}
				v.fs.setFault(nil)
				if err := v.insert(t.Context()); !errors.Is(err, broken) {
					t.Fatalf("insert after the disk was broken: %v", err)
				}
				for _, j := range v.jobs {
					if _, err := v.s.Get(t.Context(), j.ID); err != nil {
						t.Fatal(err)
					}
				}
				if err := v.s.Close(); !errors.Is(err, broken) {
					t.Fatalf("close after the disk was broken: %v", err)
				}
				v.open()
				v.check()
			})
		})
	}
}
