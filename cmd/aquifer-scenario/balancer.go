package main

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/harness"
)

// backend is the URL at which clients reach a node.
type backend struct {
	node endpoint
	url  string
}

// balancer is a round-robin load balancer over the nodes that report ready.
type balancer struct {
	http *http.Client
	all  []backend // complete before the first request

	// mu guards all below.
	mu    sync.Mutex
	ready map[endpoint]bool
	next  int
}

// The interval and timeout of readiness checks. Production load balancers check less often.
const (
	checkEvery   = 200 * time.Millisecond
	checkTimeout = time.Second
)

func newBalancer(c *http.Client) *balancer {
	return &balancer{http: c, ready: make(map[endpoint]bool)}
}

func (b *balancer) add(e backend) { b.all = append(b.all, e) }

// pick returns the next node that is ready, or the next one if none is.
func (b *balancer) pick() backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	for range b.all {
		b.next++
		if e := b.all[b.next%len(b.all)]; b.ready[e.node] {
			return e
		}
	}
	b.next++
	return b.all[b.next%len(b.all)]
}

// run checks the nodes until ctx ends.
func (b *balancer) run(ctx context.Context) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var checks sync.WaitGroup
	defer checks.Wait()
	for {
		for _, e := range b.all {
			checks.Go(func() { b.check(ctx, e) })
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (b *balancer) check(ctx context.Context, e backend) {
	resp, err := harness.Request{Method: http.MethodGet, URL: e.url + "/ready"}.Send(ctx, b.http, checkTimeout)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ready[e.node] = err == nil && resp.OK()
}
