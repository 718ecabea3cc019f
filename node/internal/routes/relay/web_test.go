package relay_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// visit is a request whose seed decides what the backend and the visitor do.
type visit struct {
	seed    uint64
	size    int
	piece   int // of the backend's writes
	status  int
	chunked bool
	breaks  bool // the backend aborts before its last write
	leaves  int  // the bytes after which the visitor hangs up, or -1
	keeps   bool // a record keeps the outcome's body
}

func newVisit(seed uint64) visit {
	r := rand.New(rand.NewPCG(seed, 1))
	v := visit{seed: seed, piece: 2000 + r.IntN(40_000), status: 200, chunked: r.IntN(2) == 0, breaks: r.IntN(10) == 0, leaves: -1}
	v.size = []int{1 + r.IntN(5000), 1 + r.IntN(window), window - 1 + r.IntN(3), window + r.IntN(3*window)}[r.IntN(4)]
	if r.IntN(3) == 0 {
		v.leaves = r.IntN(2) * r.IntN(v.size)
	}
	if r.IntN(10) == 0 {
		v.status = http.StatusNotFound
	}
	v.keeps = r.IntN(4) == 0
	return v
}

func visitOf(r *http.Request) visit {
	seed, _ := strconv.ParseUint(r.URL.RawQuery, 10, 64)
	return newVisit(seed)
}

// page has the seed and the position in every eight bytes.
func (v visit) page() []byte {
	page := make([]byte, 0, v.size+8)
	for len(page) < v.size {
		page = binary.BigEndian.AppendUint64(page, v.seed<<32|uint64(len(page)))
	}
	return page[:v.size]
}

func servePage(w http.ResponseWriter, r *http.Request) {
	v := visitOf(r)
	if !v.chunked {
		w.Header().Set("Content-Length", strconv.Itoa(v.size))
	}
	w.WriteHeader(v.status)
	rest := v.page()
	for ; len(rest) > v.piece; rest = rest[v.piece:] {
		_, _ = w.Write(rest[:v.piece])
	}
	if _ = http.NewResponseController(w).Flush(); v.breaks {
		panic(http.ErrAbortHandler)
	}
	_, _ = w.Write(rest)
}

// visitor plays the part of a route's web request.
type visitor struct {
	w         http.ResponseWriter
	r         *http.Request
	streaming sync.WaitGroup
}

func (*visitor) CutPaused(time.Duration, bool) bool { return false }

func (v *visitor) Stream(_ *sink.Head, resp *relay.Response) {
	v.streaming.Go(func() { v.deliver(resp) })
}

func (v *visitor) deliver(resp *relay.Response) {
	defer resp.Close()
	_ = resp.Write(v.w, v.r, httpcopy.NewWriter(v.w, time.Minute))
}

// relayPages returns a handler that relays from backend. It checks the bodies that records keep when the test ends.
func relayPages(t *testing.T, backend string) http.HandlerFunc {
	client, err := egress.New(egress.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	d, clients := dispatch.New(dispatch.Config{Client: client}), relay.New(relay.Config{})
	var kept sync.Map
	t.Cleanup(func() {
		for v, body := range kept.Range {
			if !bytes.HasPrefix(v.(visit).page(), body.([]byte)) {
				t.Errorf("%+v: its record has other bytes", v)
			}
		}
	})
	return func(w http.ResponseWriter, r *http.Request) {
		v, to := visitOf(r), &visitor{w: w, r: r}
		attempt := clients.NewWebAttempt(to)
		s := attempt.Sink()
		s.Transfer.Web, s.BorrowsBody = true, !v.keeps
		out, _ := d.Do(r.Context(), dispatch.Call{Method: "GET", URL: backend + r.RequestURI, Sink: s})
		if v.keeps {
			kept.Store(v, out.Body)
		}
		state := s.Settle()
		if resp := attempt.End(&worker.Answer{Outcome: out, Tried: true}); resp != nil {
			to.deliver(resp)
		} else if state != sink.Streaming {
			w.WriteHeader(http.StatusBadGateway)
		}
		to.streaming.Wait()
	}
}

func (v visit) check(ctx context.Context, site *httptest.Server) error {
	r, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprint(site.URL, "/?", v.seed), nil)
	var got []byte
	resp, err := site.Client().Do(r)
	if err == nil {
		defer resp.Body.Close()
		body := io.Reader(resp.Body)
		if v.leaves >= 0 {
			body = io.LimitReader(body, int64(v.leaves))
		}
		got, err = io.ReadAll(body)
	}
	switch {
	case !bytes.HasPrefix(v.page(), got):
		return fmt.Errorf("%+v: got other bytes", v)
	case !v.breaks && v.leaves < 0 && (err != nil || len(got) != v.size || resp.StatusCode != v.status):
		return fmt.Errorf("%+v: got %d bytes and the error %w", v, len(got), err)
	}
	return nil
}

func TestNoVisitorGetsTheBytesOfAnother(t *testing.T) {
	const visitors, visits = 12, 20
	backend := httptest.NewServer(http.HandlerFunc(servePage))
	defer backend.Close()
	handler := relayPages(t, backend.URL)
	for _, http2 := range []bool{false, true} {
		site := httptest.NewUnstartedServer(handler)
		if site.EnableHTTP2 = http2; http2 {
			site.StartTLS()
		} else {
			site.Start()
		}
		var all sync.WaitGroup
		for range visitors {
			all.Go(func() {
				for range visits {
					if err := newVisit(uint64(rand.Uint32())).check(t.Context(), site); err != nil {
						t.Errorf("HTTP/2 %t: %v", http2, err)
					}
				}
			})
		}
		all.Wait()
		site.Close()
	}
}
