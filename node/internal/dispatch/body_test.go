package dispatch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const testTimeout = 5 * time.Second

// scripted is a body that pauses once, and fails after the attempt's deadline like one from a connection.
type scripted struct {
	io.Reader
	deadline time.Time
	pause    time.Duration // before the end
}

func (s *scripted) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil {
		time.Sleep(s.pause)
		s.pause = 0
	}
	if !time.Now().Before(s.deadline) {
		return 0, &egress.Error{Cause: egress.Timeout, Sent: true, Err: context.DeadlineExceeded}
	}
	return n, err
}

// callFor returns a call whose response has the given body and no stated length.
func callFor(body string, pause time.Duration) Call {
	return Call{Timeout: testTimeout, Exchange: func(_ context.Context, r egress.Request) (*http.Response, error) {
		src := &scripted{Reader: strings.NewReader(body), deadline: r.Deadline, pause: pause}
		return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(src)}, nil
	}}
}

// diskOf returns a directory with room for the given bytes. Its files must be gone at the end of the test.
func diskOf(t *testing.T, bytes int64) *tempfile.Dir {
	dir := &tempfile.Dir{Path: t.TempDir(), MayGrow: func(total int64) bool { return total <= bytes }}
	t.Cleanup(func() {
		if dir.Files() != 0 || dir.Bytes() != 0 {
			t.Errorf("%d files with %d bytes are left", dir.Files(), dir.Bytes())
		}
	})
	return dir
}

// occupied returns a lease of a budget that another lease uses up for the given time.
func occupied(t *testing.T, d time.Duration) *Lease {
	room := NewRoom(8<<20, nil)
	other := room.Lease(t.Context())
	if err := other.Take(other, 8<<20); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(d, other.End)
	return room.Lease(t.Context())
}

type noReadAhead struct{}

func (noReadAhead) TryAcquire(int64) bool { return false }
func (noReadAhead) Release(int64)         {}

func text(size int) string { return strings.Repeat("0123456789", size/10+1)[:size] }

func TestBodyIsWholeUpToTheLimitWhereverItWaits(t *testing.T) {
	const limit = 1 << 20
	for _, disk := range []int64{0, 300_000, 1 << 30} {
		d := &Dispatcher{limit: limit, files: diskOf(t, disk)}
		for _, size := range []int{1, 512, 64 << 10, 64<<10 + 1, 64<<10 + 2, 700_001, limit, limit + 1, 3 * limit} {
			body := text(size)
			o, _ := d.Do(NewRoom(8<<20, nil).Lease(t.Context()), callFor(body, 0))
			if string(o.Body) != body[:min(size, limit)] || o.Truncated != (size > limit) {
				t.Errorf("%d bytes, disk of %d: got %d, truncated %v, %v", size, disk, len(o.Body), o.Truncated, o.Err)
			}
		}
	}
}

func TestLimitSplitsNoCharacterOfALargeBody(t *testing.T) {
	d := &Dispatcher{limit: 200_000, files: diskOf(t, 1<<30)}
	if o, _ := d.Do(t.Context(), callFor(strings.Repeat("€", 100_000), 0)); len(o.Body) != 199_998 || !o.Truncated {
		t.Errorf("%d bytes, truncated %v, %v", len(o.Body), o.Truncated, o.Err)
	}
}

func TestSlowBodyReservesOnlyItsSizeAndOnlyAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 << 20
		d := &Dispatcher{limit: 16 << 20, files: diskOf(t, 1<<30)}
		room := NewRoom(64<<20, nil)
		time.AfterFunc(time.Second, func() {
			if held := value(t, room.reserved); held != 0 || d.files.Bytes() < size-tempfile.PieceBytes {
				t.Errorf("%v bytes are reserved, %d are on disk", held, d.files.Bytes())
			}
		})
		o, _ := d.Do(room.Lease(t.Context()), callFor(text(size), 2*time.Second))
		if held := value(t, room.reserved); held != size || len(o.Body) != size {
			t.Errorf("%v bytes are reserved for %d, %v", held, len(o.Body), o.Err)
		}
	})
}

func TestLackOfRoomNeverFailsAnAttempt(t *testing.T) {
	body := text(2 << 20)
	for name, c := range map[string]struct {
		disk        int64
		busy, pause time.Duration
		cut         bool
	}{
		"memory is busy beyond the timeout": {disk: 1 << 30, busy: time.Hour},
		"no disk, and memory comes in time": {busy: time.Second},
		"neither":                           {busy: time.Hour, cut: true},
		"the disk fills up":                 {disk: 1 << 20, busy: time.Hour, cut: true},
		"the wait leaves too little time":   {busy: 4 * time.Second, pause: 2 * time.Second, cut: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &Dispatcher{limit: 16 << 20, files: diskOf(t, c.disk)}
				o, _ := d.Do(occupied(t, c.busy), callFor(body, c.pause))
				fits := len(o.Body) >= int(max(min(c.disk, int64(len(body))), tempfile.SmallBytes))
				if o.Class != "" || o.Truncated != c.cut || !fits || !strings.HasPrefix(body, string(o.Body)) {
					t.Errorf("%d bytes, truncated %v, %v", len(o.Body), o.Truncated, o.Err)
				}
				if !c.cut && len(o.Body) != len(body) {
					t.Errorf("only %d bytes", len(o.Body))
				}
			})
		})
	}
}

func TestBrokenBodyIsCutOnlyAfterALongWaitForMemory(t *testing.T) {
	for busy, cut := range map[time.Duration]bool{3 * time.Second: false, time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			broken := iotest.ErrReader(&egress.Error{Cause: egress.Truncated, Sent: true, Err: io.ErrUnexpectedEOF})
			body := io.NopCloser(io.MultiReader(strings.NewReader(text(1<<20)), broken))
			c := Call{Exchange: func(context.Context, egress.Request) (*http.Response, error) {
				return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: body}, nil
			}}
			if o, _ := (&Dispatcher{limit: 16 << 20}).Do(occupied(t, busy), c); o.Truncated != cut || o.Retryable() == cut {
				t.Errorf("after a wait of %v: truncated %v, %v", busy, o.Truncated, o.Err)
			}
		})
	}
}

func TestBodyGoesToMemoryWithoutAFreeDescriptor(t *testing.T) {
	d := &Dispatcher{limit: 1 << 20, files: diskOf(t, 1<<30)}
	d.files.MayOpen = func() bool { return false }
	d.files.MayGrow = func(int64) bool { t.Error("a file was opened"); return true }
	if o, _ := d.Do(t.Context(), callFor(text(200_000), 0)); string(o.Body) != text(200_000) {
		t.Errorf("%d bytes, %v", len(o.Body), o.Err)
	}
}

func TestShutdownEndsTheWaitForMemory(t *testing.T) {
	for _, disk := range []int64{0, 1 << 30} {
		synctest.Test(t, func(t *testing.T) {
			d := &Dispatcher{limit: -1, files: diskOf(t, disk)}
			ctx, stop := context.WithCancel(occupied(t, time.Hour))
			time.AfterFunc(time.Second, stop)
			if o, _ := d.Do(ctx, callFor(text(200_000), 0)); !o.Canceled() || !o.MaybeExecuted || o.Took != time.Second {
				t.Errorf("disk of %d: %v after %v", disk, o.Err, o.Took)
			}
		})
	}
}

// A batch line has no mark for a cut response.
func TestOverflowCallWithoutRoomFailsForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := callFor(text(200_000), 0)
		c.KeepBytes = 256 << 10
		c.Overflow = func(context.Context, io.Reader) error { return errors.New("the body has no rest") }
		o, _ := (&Dispatcher{limit: -1}).Do(occupied(t, time.Hour), c)
		if o.Class != job.Internal || o.Retryable() || !o.MaybeExecuted || o.Body != nil || !errors.Is(o.Err, errNoRoom) {
			t.Errorf("%q with %d bytes, retryable %v, %v", o.Class, len(o.Body), o.Retryable(), o.Err)
		}
	})
}

func TestRelayedResponseWithoutDiskReachesItsClientWhole(t *testing.T) {
	relayWithoutDisk(t, time.Hour, sink.Window)
	relayWithoutDisk(t, time.Second, 1<<20)
}

// relayWithoutDisk checks how much of a relayed body of 1 MiB the job keeps if the memory is busy for some time.
func relayWithoutDisk(t *testing.T, busy time.Duration, kept int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		body := text(1 << 20)
		spool := sink.NewSpool(0, noReadAhead{})
		reader := spool.Open()
		relayed := make(chan string)
		go func() {
			var got strings.Builder
			for err := error(nil); err == nil; {
				var piece []byte
				piece, err = reader.Next(t.Context())
				got.Write(piece)
			}
			relayed <- got.String()
		}()
		c := callFor(body, 0)
		c.Sink = sink.New(spool, nil, nil)
		c.KeepWhole = true
		o, _ := (&Dispatcher{limit: 16 << 20}).Do(occupied(t, busy), c)
		c.Sink.Settle()
		spool.End(o.Err)
		if got := <-relayed; got != body || o.Truncated != (kept < len(body)) || string(o.Body) != body[:kept] {
			t.Errorf("relayed %d bytes, kept %d, truncated %v, %v", len(got), len(o.Body), o.Truncated, o.Err)
		}
	})
}

// A second wait would leave the buffered body outside the budget, and every other body could then do the same.
func TestBodyWithoutDiskWaitsForMemoryOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 6 << 20
		d := &Dispatcher{limit: size, files: diskOf(t, 1<<20)}
		lease := occupied(t, time.Second)
		next := lease.budget.Lease(t.Context())
		time.AfterFunc(2*time.Second, func() {
			if next.Take(next, size) == nil {
				time.AfterFunc(time.Hour, next.End)
			}
		})
		o, _ := d.Do(lease, callFor(text(size), 2*time.Second))
		if len(o.Body) != size || o.Took != 3*time.Second {
			t.Errorf("%d bytes after %v, %v", len(o.Body), o.Took, o.Err)
		}
		lease.End()
	})
}
