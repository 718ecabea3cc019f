package sink

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
)

func newTestDisk(maxBytes int64, failures *[]error) *Disk {
	return NewDisk(DiskConfig{
		MaxBytes: maxBytes, MaxResponseBytes: 1 << 30,
		Create:  func() (*os.File, error) { return tempfile.Create("") },
		MayGrow: func(int64) bool { return true }, Evict: func() bool { return false },
		Failed: func(err error) { *failures = append(*failures, err) },
	})
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func writeAll(s *Spool, body []byte, size int, pause time.Duration) (err error) {
	for part := range slices.Chunk(body, size) {
		time.Sleep(pause)
		err = errors.Join(err, s.write(context.Background(), part, time.Time{}))
	}
	s.End(err)
	return err
}

func readAll(r *Reader, pause time.Duration) (got []byte, err error) {
	defer r.Close()
	for err == nil {
		time.Sleep(pause)
		var part []byte
		part, err = r.Next(context.Background())
		got = append(got, part...)
	}
	return got, err
}

// Readers that join at any time get the whole body, also if the disk fills up under them. Then the spool admits no more.
func TestKeptSpoolServesEveryReaderThatItAdmits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		body, size := randomBytes(rapid.IntRange(1, 6*Window).Draw(t, "length")), rapid.IntRange(3000, Window/2).Draw(t, "write size")
		space := rapid.Int64Range(0, 8).Draw(t, "blocks") * blockSize
		delays := rapid.SliceOfN(rapid.IntRange(0, 40), 1, 4).Draw(t, "delays")
		rapid.SyncTest(t, func(t *rapid.T) {
			var failures []error
			disk, memory := newTestDisk(space, &failures), &budget{limit: 1 << 30}
			s := NewSpool(1<<30, memory)
			s.Keep(disk)
			s.expect(-1)
			var group sync.WaitGroup
			read := func(r *Reader, pause time.Duration) {
				if got, err := readAll(r, pause); err != io.EOF || !bytes.Equal(got, body) {
					t.Errorf("got %d of %d bytes and %v", len(got), len(body), err)
				}
			}
			first := s.Open()
			group.Go(func() { read(first, 0) })
			for _, delay := range delays {
				group.Go(func() {
					time.Sleep(time.Duration(delay) * time.Millisecond)
					if r := s.Open(); r != nil {
						read(r, time.Duration(delay)*time.Millisecond)
					} else if space >= int64(len(body)) {
						t.Error("a reader was refused")
					}
				})
			}
			if err := writeAll(s, body, size, time.Millisecond); err != nil {
				t.Fatal(err)
			}
			if _, kept := s.Flush(); kept != (space >= int64(len(body))) || kept != (len(failures) == 0) {
				t.Errorf("kept is %v with %d bytes of space and the failures %v", kept, space, failures)
			}
			group.Wait()
			if s.Drop(); disk.Bytes() != 0 || memory.used.Load() != 0 {
				t.Errorf("%d bytes on disk and %d in memory are left", disk.Bytes(), memory.used.Load())
			}
		})
	})
}

func TestStalledReaderDoesNotHoldUpAnother(t *testing.T) {
	for name, space := range map[string]int64{"kept": 1 << 30, "disk full": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				body, start := randomBytes(20*Window), time.Now()
				s, stalled, _ := newTestSpool(-1, Window, Window)
				s.Keep(newTestDisk(space, new([]error)))
				defer s.Drop()
				fast := s.Open()
				go writeAll(s, body, Window/2, 0)
				if got, _ := readAll(fast, 0); !bytes.Equal(got, body) || time.Since(start) > time.Second || space > 0 && time.Since(start) > 0 {
					t.Errorf("got %d bytes after %v", len(got), time.Since(start))
				}
				if got, err := readAll(stalled, 0); (err == io.EOF) != (space > 0) || !bytes.HasPrefix(body, got) || err == io.EOF && len(got) != len(body) {
					t.Errorf("the stalled reader got %d bytes and %v", len(got), err)
				}
			})
		})
	}
}

func TestFailingFileCostsOnlyTheAbilityToResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failures []error
		disk, body := newTestDisk(1<<30, &failures), randomBytes(4*Window)
		disk.cfg.Create = func() (*os.File, error) { return os.Open(os.DevNull) } // not writable
		s, r, _ := newTestSpool(-1, 0, 0)
		s.Keep(disk)
		go writeAll(s, body, 1000, 0)
		if got, err := readAll(r, 0); err != io.EOF || !bytes.Equal(got, body) || s.Open() != nil || len(failures) != 1 || disk.Bytes() != 0 {
			t.Errorf("got %d bytes and %v; the failures are %v", len(got), err, failures)
		}
	})
}
