package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httppipe"
)

const (
	burstSize = 40
	timeout   = 10 * time.Second
)

// peer is a member behind a Transport. Its handler echoes a request, after the delay in the query.
type peer struct {
	transport *Transport
	// intercept replaces the serving of a bundle, and sendErr its sending.
	intercept http.HandlerFunc
	sendErr   error

	bundles, singles, served, hangUps atomic.Int64
}

// withPeer runs a test in virtual time on one core, where goroutines wait for each other as on a busy node.
func withPeer(t *testing.T, test func(t *testing.T, p *peer)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		p := new(peer)
		p.transport = &Transport{Next: p, ReceiverHeader: "To", Timeout: timeout}
		test(t, p)
		time.Sleep(time.Hour) // ends the handlers and the connections
	})
}

func (p *peer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == Path && p.sendErr != nil {
		return nil, p.sendErr
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return quickClose{httppipe.Dial(p)}, nil }
	return (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
}

// quickClose does not wait in Close, which http.Transport calls under a lock. Virtual time would stand still.
type quickClose struct{ net.Conn }

func (c quickClose) Close() error {
	go c.Conn.Close()
	return nil
}

func (p *peer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != Path {
		p.singles.Add(1)
		p.echo(w, r)
	} else if p.bundles.Add(1); p.intercept != nil {
		p.intercept(w, r)
	} else {
		Serve(w, r, http.HandlerFunc(p.echo), slog.New(slog.DiscardHandler))
	}
}

func (p *peer) echo(w http.ResponseWriter, r *http.Request) {
	p.served.Add(1)
	body, _ := io.ReadAll(r.Body)
	query := r.URL.Query()
	delay, _ := time.ParseDuration(query.Get("delay"))
	if time.Sleep(delay); r.Context().Err() != nil {
		p.hangUps.Add(1)
	}
	if query.Has("panic") {
		panic(http.ErrAbortHandler)
	}
	padding, _ := strconv.Atoi(query.Get("padding"))
	w.Header()["Echo"] = r.Header["Token"]
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, string(body), strings.Repeat(" ", padding))
}

type result struct {
	status int
	echo   []string
	body   string
	err    error
	took   time.Duration
}

// burst sends requests at once, beside one that is under way. A POST's body is its position, and change may alter a request.
func (p *peer) burst(t *testing.T, method string, change func(i int, r *http.Request) *http.Request) []result {
	t.Helper()
	p.transport.waiting.Add(1)
	defer p.transport.waiting.Add(-1)
	results, start := make([]result, burstSize), time.Now()
	var sending sync.WaitGroup
	for i := range results {
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://peer/jobs/1", http.NoBody)
		if method == http.MethodPost {
			r, _ = http.NewRequestWithContext(t.Context(), method, "http://peer/jobs", strings.NewReader(strconv.Itoa(i)))
		}
		if r.Header["Token"] = []string{"user", strconv.Itoa(i)}; change != nil {
			r = change(i, r)
		}
		sending.Go(func() {
			resp, err := p.transport.RoundTrip(r)
			if results[i] = (result{err: err, took: time.Since(start)}); err == nil {
				defer resp.Body.Close()
				body, _ := io.ReadAll(resp.Body)
				results[i].status, results[i].echo, results[i].body = resp.StatusCode, resp.Header["Echo"], string(body)
			}
		})
	}
	sending.Wait()
	return results
}

// odd is the position of the request that a test makes differ from the others.
const odd = burstSize / 2

func withQuery(query string) func(int, *http.Request) *http.Request {
	return func(i int, r *http.Request) *http.Request {
		if i == odd {
			r.URL.RawQuery = query
		}
		return r
	}
}

// wantOwnResponses checks that each request has got its own response without a delay, except those at the given positions.
func wantOwnResponses(t *testing.T, results []result, except ...int) {
	t.Helper()
	for i, got := range results {
		own := got.status == http.StatusCreated && slices.Equal(got.echo, []string{"user", strconv.Itoa(i)})
		if !slices.Contains(except, i) && (!own || got.took != 0) {
			t.Errorf("request %d: %+v", i, got)
		}
	}
}

func TestConcurrentRequestsShareOneAndKeepTheirOwnResponses(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		results := p.burst(t, http.MethodPost, nil)
		wantOwnResponses(t, results)
		for i, got := range results {
			if got.body != strconv.Itoa(i) {
				t.Errorf("request %d got the body %q", i, got.body)
			}
		}
		if sent := p.bundles.Load() + p.singles.Load(); sent > burstSize/4 || p.served.Load() != burstSize {
			t.Errorf("%d requests were sent, and %d served", sent, p.served.Load())
		}
	})
}

func TestRequestsThatCannotWaitOrAreLargeGoAlone(t *testing.T) {
	for name, change := range map[string]func(int, *http.Request){
		"a direct attempt": func(_ int, r *http.Request) { r.URL.Path = "/proxy" },
		"a large job": func(_ int, r *http.Request) {
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(make([]byte, maxBodyBytes+1))), maxBodyBytes+1
		},
		"a member each": func(i int, r *http.Request) { r.Header.Set("To", strconv.Itoa(i)) },
	} {
		withPeer(t, func(t *testing.T, p *peer) {
			wantOwnResponses(t, p.burst(t, http.MethodPost, func(i int, r *http.Request) *http.Request { change(i, r); return r }))
			if p.bundles.Load() != 0 {
				t.Errorf("%s was bundled", name)
			}
		})
	}
}

func TestSlowRequestDelaysNoOther(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		results := p.burst(t, http.MethodPost, withQuery("delay=3s"))
		if wantOwnResponses(t, results, odd); results[odd].status != http.StatusCreated || results[odd].took != 3*time.Second {
			t.Errorf("the slow request: %+v", results[odd])
		}
	})
}

func TestDeadlineEndsOnlyItsOwnRequest(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		results := p.burst(t, http.MethodPost, func(i int, r *http.Request) *http.Request {
			if r.URL.RawQuery = "delay=2s"; i%2 == 0 {
				return r.WithContext(short)
			}
			return r
		})
		for i, got := range results {
			timedOut := errors.Is(got.err, context.DeadlineExceeded) && got.took == time.Second
			if i%2 == 0 && !timedOut || i%2 == 1 && got.status != http.StatusCreated {
				t.Errorf("request %d: %+v", i, got)
			}
		}
		if p.hangUps.Load() > p.singles.Load() {
			t.Errorf("the member saw %d hang-ups", p.hangUps.Load())
		}
	})
}

func TestPanicFailsOnlyItsOwnRequest(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		results := p.burst(t, http.MethodPost, withQuery("panic"))
		if wantOwnResponses(t, results, odd); results[odd].err == nil || p.served.Load() != burstSize {
			t.Errorf("got %+v, and %d were served", results[odd], p.served.Load())
		}
	})
}

func TestLargeResponseIsFetchedAlone(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		results := p.burst(t, http.MethodGet, withQuery("padding="+strconv.Itoa(10*maxResponseBytes)))
		if wantOwnResponses(t, results); len(results[odd].body) != 10*maxResponseBytes || p.singles.Load() == 0 {
			t.Errorf("%d bytes, and %d single requests", len(results[odd].body), p.singles.Load())
		}
	})
}

// pollAll sends a burst of polls whose responses have a size, and returns how many were served twice.
func (p *peer) pollAll(t *testing.T, size int) (repeated int64) {
	t.Helper()
	results := p.burst(t, http.MethodGet, func(_ int, r *http.Request) *http.Request {
		r.URL.RawQuery = "padding=" + strconv.Itoa(size)
		return r
	})
	wantOwnResponses(t, results)
	for i, got := range results {
		if len(got.body) != size {
			t.Errorf("request %d got %d bytes", i, len(got.body))
		}
	}
	return p.served.Load() - burstSize
}

func TestLargeResponsesOfABundleAreBoundedTogether(t *testing.T) {
	for _, size := range []int{smallResponseBytes + 1, 60_000} {
		withPeer(t, func(t *testing.T, p *peer) {
			p.pollAll(t, size)
			bundled := burstSize - p.singles.Load()
			if bundled == 0 || bundled*int64(size) > p.bundles.Load()*maxResponseBytes {
				t.Errorf("%d bundles have carried %d responses of %d bytes", p.bundles.Load(), bundled, size)
			}
		})
	}
}

func TestFewLargeResponsesAreProducedTwice(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		if repeated := p.pollAll(t, 60_000); repeated > burstSize/2 {
			t.Errorf("%d were served twice, in %d bundles", repeated, p.bundles.Load())
		}
	})
}

func TestSmallResponsesAreServedOnce(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		if repeated := p.pollAll(t, smallResponseBytes); repeated != 0 || p.bundles.Load() == 0 {
			t.Errorf("%d were served twice, in %d bundles", repeated, p.bundles.Load())
		}
	})
}

func TestBoundCountsAResponseThatIsWrittenInParts(t *testing.T) {
	w := &response{largeBytes: new(atomic.Int64)}
	for range 2 * maxResponseBytes >> 10 {
		_, _ = w.Write(make([]byte, 1<<10))
	}
	if !w.tooLarge || len(w.body) != maxResponseBytes {
		t.Errorf("the response holds %d bytes", len(w.body))
	}
}

func TestMemberWithoutBundlesGetsSingleRequestsUntilItIsUpgraded(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		p.intercept = http.NotFound
		wantOwnResponses(t, p.burst(t, http.MethodPost, nil))
		tried := p.bundles.Load()
		wantOwnResponses(t, p.burst(t, http.MethodPost, nil))
		if p.bundles.Load() != tried || p.served.Load() != 2*burstSize {
			t.Errorf("%d more bundles, and %d were served", p.bundles.Load()-tried, p.served.Load())
		}
		p.intercept = nil
		time.Sleep(retryBundlesAfter)
		if wantOwnResponses(t, p.burst(t, http.MethodPost, nil)); p.bundles.Load() == tried {
			t.Error("the upgraded member gets no bundles")
		}
	})
}

func TestSubmissionThatTheMemberMayHaveReadIsNotSentAgain(t *testing.T) {
	refused := errors.New("connection refused")
	breakOff := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	for name, test := range map[string]struct {
		intercept http.HandlerFunc
		sendErr   error
		ok        func(result) bool
	}{
		"unsent": {sendErr: refused, ok: func(r result) bool { return errors.Is(r.err, refused) }},
		"broken": {intercept: breakOff, ok: func(r result) bool { return r.err != nil && errors.Unwrap(r.err) == nil }},
		"no response": {
			intercept: func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) },
			ok:        func(r result) bool { return r.err != nil && r.took == timeout },
		},
		"a proxy's error": {
			intercept: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
			ok:        func(r result) bool { return r.status == http.StatusBadGateway },
		},
	} {
		withPeer(t, func(t *testing.T, p *peer) {
			p.intercept, p.sendErr = test.intercept, test.sendErr
			failed := slices.DeleteFunc(p.burst(t, http.MethodPost, nil), func(r result) bool { return !test.ok(r) })
			if len(failed) < burstSize*3/4 || len(failed)+int(p.singles.Load()) != burstSize {
				t.Errorf("%s: %d requests have failed as expected, and %d went alone", name, len(failed), p.singles.Load())
			}
		})
	}
}

func TestPollIsSentAgainAfterAClosedConnection(t *testing.T) {
	withPeer(t, func(t *testing.T, p *peer) {
		p.sendErr = io.ErrUnexpectedEOF
		wantOwnResponses(t, p.burst(t, http.MethodGet, nil))
	})
}

func encodeRequest(method, path string) []byte {
	return appendString(appendHeader(appendString(appendString(appendString(nil, method), path), ""), http.Header{"A": {"b"}}), "{}")
}

// A front door may block such paths, and cannot see inside a bundle.
func TestBundleReachesNoOtherRoute(t *testing.T) {
	for _, line := range []string{"POST /reload", "GET /jobs", "POST /jobs/cancel", "GET /jobs/1/stream", "DELETE /jobs", "POST " + Path} {
		method, path, _ := strings.Cut(line, " ")
		body := append(encodeRequest(http.MethodPost, "/jobs"), encodeRequest(method, path)...)
		p, w := new(peer), httptest.NewRecorder()
		p.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, Path, bytes.NewReader(body)))
		if w.Code != http.StatusBadRequest || p.served.Load() != 0 {
			t.Errorf("%s: status %d, and %d were served", line, w.Code, p.served.Load())
		}
	}
}

func FuzzServe(f *testing.F) {
	whole := encodeRequest(http.MethodPost, "/jobs")
	for size := range len(whole) + 1 {
		f.Add(whole[:size])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		served, w := new(atomic.Int64), httptest.NewRecorder()
		count := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) })
		Serve(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, Path, bytes.NewReader(body)), count, slog.Default())
		if w.Code != http.StatusOK && served.Load() > 0 { // its sender would send them again
			t.Errorf("status %d after %d requests were served", w.Code, served.Load())
		}
	})
}
