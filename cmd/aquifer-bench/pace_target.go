package main

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// pacedTarget serves requests on any number of addresses and records their arrival times.
type pacedTarget struct {
	clk     clock
	latency func(seq int) time.Duration // the response time for a job
	gate    chan struct{}               // requests block until this is closed

	mu       sync.Mutex // guards what follows
	calls    []arrival  // in arrival order
	open     int        // requests in flight
	mostOpen int
	response []byte // the current response
	sentAt   int64  // when it was first sent, ns of the shared clock; 0 if not yet
}

// arrival is one request at the target.
type arrival struct {
	at  int64 // ns of the shared clock
	seq int   // the job's number
}

func newPacedTarget(clk clock, takes func(seq int) time.Duration) *pacedTarget {
	return &pacedTarget{clk: clk, latency: takes, gate: make(chan struct{}), response: []byte(okResponse)}
}

// serve handles requests on the listeners until ctx ends.
func (t *pacedTarget) serve(ctx context.Context, listeners []net.Listener) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, ln := range listeners {
		group.Go(func() error {
			return serve(ctx, ln, func(m *message) []byte { return t.respond(ctx, m) })
		})
	}
	return group.Wait()
}

func (t *pacedTarget) respond(ctx context.Context, m *message) []byte {
	seq := int(seqOf(m.path()))
	t.enter(seq)
	chans.Await(ctx, t.gate)
	if d := t.latency(seq); d > 0 {
		ctxtime.Sleep(ctx, d)
	}
	return t.leave()
}

func (t *pacedTarget) enter(seq int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls = append(t.calls, arrival{t.clk.now(), seq})
	t.open++
	t.mostOpen = max(t.mostOpen, t.open)
}

// leave marks a request as finished and returns the response. It does so before the response is written, so that the request never
// overlaps with the one that takes its concurrency slot.
func (t *pacedTarget) leave() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open--
	if t.sentAt == 0 {
		t.sentAt = t.clk.now()
	}
	return t.response
}

// setHeader adds a header line to all later responses, replacing the previous one. An empty string removes it.
func (t *pacedTarget) setHeader(header string) {
	text := okResponse
	if header != "" {
		text = strings.Replace(okResponse, "\r\n", "\r\n"+header+"\r\n", 1)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.response, t.sentAt = []byte(text), 0
}

// headerSentAt returns when the current response was first sent, or 0 if it has not been.
func (t *pacedTarget) headerSentAt() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sentAt
}

// since returns the requests that arrived at or after the given time.
func (t *pacedTarget) since(at int64) []arrival {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.calls[firstAt(t.calls, at):])
}

// count returns the number of requests so far.
func (t *pacedTarget) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.calls)
}

// most returns the peak number of concurrent requests.
func (t *pacedTarget) most() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mostOpen
}
