package redirect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// fakeFleet is the provider and the network of a Router. Its nodes are ready, and send the body "x" after a given time.
type fakeFleet struct {
	rt                  *Router
	list                atomic.Pointer[Static]
	silent, refusing    atomic.Bool
	discoveries, probes atomic.Int64
	bodyAfter           time.Duration
}

type noPins struct{ Pins }

// withFleet runs a test in virtual time against one other region, ams, with the given number of nodes.
func withFleet(t *testing.T, nodes int, test func(*testing.T, *fakeFleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f, ams := new(fakeFleet), Region{Name: "ams"}
		for i := range nodes {
			ams.URLs = append(ams.URLs, fmt.Sprint("http://ams-", i))
		}
		f.list.Store(&Static{ams})
		var err error
		f.rt, err = New(Config{Self: "ord", Provider: f, Pins: noPins{}, WrapTransport: func(http.RoundTripper) http.RoundTripper { return f }})
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup
		running.Go(func() { f.rt.Run(t.Context()) })
		t.Cleanup(running.Wait)
		time.Sleep(2 * time.Second)
		test(t, f)
	})
}

func (f *fakeFleet) Regions(context.Context) ([]Region, error) {
	f.discoveries.Add(1)
	return *f.list.Load(), nil
}

func (f *fakeFleet) RoundTrip(r *http.Request) (*http.Response, error) {
	if f.refusing.Load() {
		return nil, syscall.ECONNREFUSED
	}
	if err := f.transit(r.Context(), 20*time.Millisecond); err != nil {
		return nil, err
	}
	if r.URL.Path == "/ready" {
		f.probes.Add(1)
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	body, w := io.Pipe()
	go func() {
		err := f.transit(r.Context(), f.bodyAfter)
		if err == nil {
			_, err = io.WriteString(w, "x")
		}
		w.CloseWithError(err)
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

// transit waits for d, and then for as long as the fleet is silent.
func (f *fakeFleet) transit(ctx context.Context, d time.Duration) error {
	for ctxtime.Sleep(ctx, d) {
		if !f.silent.Load() {
			return nil
		}
		d = 100 * time.Millisecond
	}
	return context.Cause(ctx)
}

// get makes a request and reads its response. It returns how long that took.
func (f *fakeFleet) get(ctx context.Context, url string, wait patience) (time.Duration, error) {
	start := time.Now()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+"/work", http.NoBody)
	resp, err := f.rt.do(req, nodeAddr{"ams", url}, wait)
	if err == nil {
		defer resp.Body.Close()
		_, err = io.ReadAll(resp.Body)
	}
	return time.Since(start), err
}

func (f *fakeFleet) state() State { return f.rt.Status().Regions[0].State }

func TestSilentRegionIsDownInTwoSecondsWhateverItsSize(t *testing.T) {
	for _, nodes := range []int{1, 2, 50} {
		for phase := time.Duration(0); phase < heartbeatInterval; phase += 110 * time.Millisecond {
			withFleet(t, nodes, func(t *testing.T, f *fakeFleet) {
				time.Sleep(phase)
				f.silent.Store(true)
				time.Sleep(2 * time.Second)
				if f.state() != Down {
					t.Errorf("%d nodes, cut after %v: %+v", nodes, phase, f.rt.Status())
				}
				f.silent.Store(false)
				time.Sleep(time.Second)
				if got := f.rt.Status().Regions[0]; got.LiveNodes != nodes || got.LatencyMS > 30 {
					t.Errorf("after the outage: %+v", got)
				}
			})
		}
	}
}

func TestHeartbeatProbesOneNodeOfARegionAndDoesNotCallTheProvider(t *testing.T) {
	withFleet(t, 50, func(t *testing.T, f *fakeFleet) {
		time.Sleep(time.Minute)
		const polls = 3
		if probes, most := f.probes.Load(), int64(polls*50+62*2); probes > most || f.discoveries.Load() != polls {
			t.Errorf("%d probes, want at most %d; %d discoveries", probes, most, f.discoveries.Load())
		}
	})
}

func TestLateTicksDoNotCountAsSilence(t *testing.T) {
	var tb table
	tb.replace([]Region{{Name: "ams", URLs: []string{"a1"}}}, "ord")
	tb.startProbes()
	for range 100 {
		if _, silent := tb.tick(false); len(silent) > 0 {
			t.Fatal("a starved node found another one silent")
		}
	}
}

func TestOpenRequestEndsOnlyWhenItsNodeIsLost(t *testing.T) {
	const slow = 2 * time.Minute
	hang := func(f *fakeFleet) { f.silent.Store(true) }
	for name, c := range map[string]struct {
		fault func(*fakeFleet)
		lost  bool
	}{
		"healthy":         {func(*fakeFleet) {}, false},
		"closed listener": {func(f *fakeFleet) { f.refusing.Store(true) }, false},
		"brief outage":    {func(f *fakeFleet) { hang(f); time.Sleep(8 * time.Second); f.silent.Store(false) }, false},
		"unlisted":        {func(f *fakeFleet) { f.list.Store(new(Static)) }, false},
		"hung":            {func(f *fakeFleet) { time.Sleep(time.Minute); hang(f) }, true},
		"unlisted, hung":  {func(f *fakeFleet) { f.list.Store(new(Static)); time.Sleep(time.Minute); hang(f) }, true},
	} {
		withFleet(t, 2, func(t *testing.T, f *fakeFleet) {
			f.bodyAfter = slow
			time.AfterFunc(time.Second, func() { c.fault(f) })
			took, err := f.get(t.Context(), "http://ams-1", untilDown)
			if c.lost && (!errors.Is(err, errSilent) || took > time.Minute+lostAfter+2*time.Second) || !c.lost && err != nil {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

func TestPatienceBoundsTheWaitForHeaders(t *testing.T) {
	for wait, want := range map[patience]time.Duration{untilDown: downAfter, untilLost: lostAfter} {
		withFleet(t, 1, func(t *testing.T, f *fakeFleet) {
			f.silent.Store(true)
			if took, err := f.get(t.Context(), "http://ams-0", wait); !errors.Is(err, errSilent) || took < want || took > want+time.Second {
				t.Errorf("%v after %v, want about %v", err, took, want)
			}
		})
	}
}

func TestFailedRequestMarksTheNodeDownUnlessTheCallerLeft(t *testing.T) {
	withFleet(t, 1, func(t *testing.T, f *fakeFleet) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := f.get(ctx, "http://ams-0", untilLost); err == nil || f.state() != Live {
			t.Errorf("the caller left: %v, %s", err, f.state())
		}
		f.refusing.Store(true)
		if _, err := f.get(t.Context(), "http://ams-0", untilLost); !errors.Is(err, errNotSent) || f.state() != Down {
			t.Errorf("refused: %v, %s", err, f.state())
		}
	})
}

func TestOneSlowProbeDoesNotMakeANodeLookFar(t *testing.T) {
	for _, samples := range [][]time.Duration{{20, 3000}, {3000, 20}} {
		var e endpoint
		for _, ms := range samples {
			e.observe(ms*time.Millisecond, time.Unix(1000, 0))
		}
		if e.latency > 40*time.Millisecond {
			t.Errorf("%d ms give %v", samples, e.latency)
		}
	}
}
