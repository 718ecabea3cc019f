package dispatch

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// piped dials an in-memory server that responds to every request with a body of size bytes.
func piped(size int, requests *atomic.Int64) egress.Config {
	return egress.Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer func() { _ = far.Close() }()
			for r := bufio.NewReader(far); ; {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				_, _ = io.Copy(io.Discard, req.Body)
				requests.Add(1)
				if _, err := fmt.Fprintf(far, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size)); err != nil {
					return
				}
			}
		}()
		return addressed{near}, nil
	}}
}

// addressed is an in-memory connection with a remote address that the guard can check.
type addressed struct{ net.Conn }

func (addressed) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 80} }

func ask(d *Dispatcher, ctx context.Context, timeout time.Duration) (Outcome, pace.Signal) { //nolint:revive // as Do
	return d.Do(ctx, Call{Method: http.MethodPost, URL: "http://10.0.0.1/", Timeout: timeout})
}

// A large response waits until another lease ends and is then read. Its request is not repeated.
func TestLargeResponsesWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 << 20
		var requests atomic.Int64
		d := dispatcher(t, piped(size, &requests), 16<<20)
		room := NewRoom(size+1, nil)
		first := room.Lease(t.Context())
		if o, _ := ask(d, first, 0); len(o.Body) != size {
			t.Fatalf("first: %+v", o)
		}
		done := make(chan Outcome)
		go func() {
			second := room.Lease(context.Background())
			o, _ := ask(d, second, time.Minute)
			second.End()
			done <- o
		}()
		time.Sleep(30 * time.Second)
		if got := value(t, room.waiting); got != 1 {
			t.Errorf("%v are waiting", got)
		}
		first.End()
		if o := <-done; len(o.Body) != size || o.Took != 30*time.Second {
			t.Errorf("second: %d bytes after %v, %v", len(o.Body), o.Took, o.Err)
		}
		if n := requests.Load(); n != 2 {
			t.Errorf("%d requests", n)
		}
		empty(t, room)
	})
}

// Small responses, and attempts without a lease, never wait for memory.
func TestResponsesThatNeedNoReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := NewRoom(2, nil)
		all := room.Lease(t.Context())
		if err := all.Take(all, 2); err != nil {
			t.Fatal(err)
		}
		defer all.End()
		var requests atomic.Int64
		if o, _ := ask(dispatcher(t, piped(60_000, &requests), 0), room.Lease(t.Context()), time.Minute); len(o.Body) != 60_000 {
			t.Errorf("small: %+v", o)
		}
		for _, ctx := range []context.Context{t.Context(), NewRoom(0, nil).Lease(t.Context())} {
			if o, _ := ask(dispatcher(t, piped(200_000, &requests), 0), ctx, time.Minute); len(o.Body) != 200_000 {
				t.Errorf("without bounds: %+v", o)
			}
		}
	})
}

// Under any load the budget is never exceeded, every lease gets its memory, and everything is released in the end.
func TestMemoryBudgetUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := NewRoom(8<<20, prometheus.NewRegistry())
		var turns sync.WaitGroup
		for n := range 200 {
			turns.Go(func() {
				r := rand.New(rand.NewPCG(uint64(n), 1))
				l := room.Lease(t.Context())
				defer l.End()
				for _, want := range []int64{r.Int64N(1 << 20), 1 << 20, r.Int64N(16 << 20), 16 << 20} {
					if err := l.Take(l, want); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
					if taken := value(t, room.reserved); taken > 8<<20 {
						t.Errorf("%v bytes are taken", taken)
					}
				}
				l.Keep(r.Int64N(1 << 20))
				time.Sleep(time.Second)
			})
		}
		turns.Wait()
		empty(t, room)
	})
}

func empty(t *testing.T, r *Room) {
	t.Helper()
	if taken, waiting := value(t, r.reserved), value(t, r.waiting); taken != 0 || waiting != 0 {
		t.Errorf("%v bytes are taken, %v wait", taken, waiting)
	}
	if !r.free.TryAcquire(r.size) {
		t.Error("memory is still reserved")
	}
}

func value(t *testing.T, g prometheus.Gauge) float64 {
	t.Helper()
	var m dto.Metric
	if err := g.Write(&m); err != nil {
		t.Error(err)
	}
	return m.GetGauge().GetValue()
}
