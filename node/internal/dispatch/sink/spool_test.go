package sink

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// budget is a Budget for one spool.
type budget struct {
	limit int64
	used  atomic.Int64
}

func (b *budget) TryAcquire(n int64) bool {
	if b.used.Load()+n > b.limit {
		return false
	}
	b.used.Add(n)
	return true
}

func (b *budget) Release(n int64) { b.used.Add(-n) }

func newTestSpool(length, readAhead, limit int64) (*Spool, *Reader, *budget) {
	memory := &budget{limit: limit}
	b := NewSpool(readAhead, memory)
	b.expect(length)
	reader := b.Open()
	return b, reader, memory
}

func TestSpoolDeliversEveryByteInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.IntRange(1, Window/2), 1, 30).Draw(t, "writes")
		pauses := rapid.SliceOfN(rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Second}), 1, 5).Draw(t, "pauses")
		known, limit := rapid.Bool().Draw(t, "known length"), rapid.Int64Range(0, 4*Window).Draw(t, "budget")
		var parts [][]byte
		for i, size := range sizes {
			parts = append(parts, bytes.Repeat([]byte{byte(i)}, size))
		}
		want, length := bytes.Join(parts, nil), int64(-1)
		if known {
			length = int64(len(want))
		}
		rapid.SyncTest(t, func(t *rapid.T) {
			b, r, memory := newTestSpool(length, 3*Window, limit)
			go func() {
				var err error
				for _, part := range parts {
					err = errors.Join(err, b.write(context.Background(), part, time.Time{}))
				}
				b.End(err)
			}()
			var got []byte
			var err error
			for i := 0; err == nil; i++ {
				time.Sleep(pauses[i%len(pauses)])
				var part []byte
				part, err = r.Next(context.Background())
				got = append(got, part...)
			}
			if r.Close(); !errors.Is(err, io.EOF) || !bytes.Equal(got, want) || memory.used.Load() != 0 {
				t.Errorf("got %d of %d bytes and %v; %d bytes are still reserved", len(got), len(want), err, memory.used.Load())
			}
		})
	})
}

func TestSpoolNeverCompletesABodyThatWasNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, r, _ := newTestSpool(5, 0, 0)
		if err := b.write(t.Context(), []byte("whole"), time.Time{}); err != nil {
			t.Fatal(err)
		}
		notRecorded := errors.New("not recorded")
		time.AfterFunc(time.Minute, func() { b.End(notRecorded) })
		if part, err := r.Next(t.Context()); len(part) != 0 || !errors.Is(err, notRecorded) {
			t.Errorf("got %q, %v", part, err)
		}
	})
}

func TestSpoolReadsAheadOfAStalledClientWithinItsLimits(t *testing.T) {
	for name, limits := range map[string][2]int64{"read-ahead": {2 * Window, 9 * Window}, "budget": {9 * Window, 2 * Window}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, r, memory := newTestSpool(-1, limits[0], limits[1])
				var err error
				for deadline := time.Now().Add(time.Minute); err == nil; {
					err = b.write(t.Context(), make([]byte, Window/2), deadline)
				}
				if !errors.Is(err, context.DeadlineExceeded) || b.total() != 3*Window {
					t.Errorf("wrote %d bytes until %v", b.total(), err)
				}
				r.Close()
				if err := b.write(t.Context(), []byte("x"), time.Time{}); !errors.Is(err, ErrNoClient) || memory.used.Load() != 0 {
					t.Errorf("after Close: %v, with %d bytes reserved", err, memory.used.Load())
				}
			})
		})
	}
}

func TestWaitingStreamHoldsNoLargeBuffer(t *testing.T) {
	b, r, _ := newTestSpool(-1, 0, 0)
	for range 2 {
		if err := b.write(t.Context(), make([]byte, Window/2), time.Time{}); err != nil {
			t.Fatal(err)
		}
		if part, err := r.Next(t.Context()); len(part) != Window/2 {
			t.Fatalf("got %d bytes and %v", len(part), err)
		}
	}
	if _, _ = r.tryNext(); cap(b.mem)+cap(r.buf) > 0 {
		t.Errorf("the spool holds %d bytes, and its reader %d", cap(b.mem), cap(r.buf))
	}
}
