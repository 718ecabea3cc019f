package main

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// backend is the URL at which clients reach a node.
type backend struct {
	node endpoint
	url  string
}

// balancer is a round-robin load balancer over the nodes that report ready.
type balancer struct {
	http     *http.Client
	all      []backend     // complete before the first request
	every    time.Duration // between two checks
	fallback *balancer     // a part that takes the requests while no node is ready; may be nil

	// mu guards all below. A balancer shares it and ready with its parts.
	mu    *sync.Mutex
	ready map[endpoint]bool
	next  int
}

// The interval and timeout of readiness checks. Production load balancers check less often.
const (
	checkEvery   = 200 * time.Millisecond
	checkTimeout = time.Second
)

func newBalancer(c *http.Client) *balancer {
	return &balancer{http: c, every: checkEvery, mu: new(sync.Mutex), ready: make(map[endpoint]bool)}
}

// part returns a balancer for some of b's nodes, which uses b's checks.
func (b *balancer) part() *balancer { return &balancer{mu: b.mu, ready: b.ready} }

func (b *balancer) add(e backend) { b.all = append(b.all, e) }

// pick returns the next node that is ready, or the next one if none is.
func (b *balancer) pick() backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := b; p != nil; p = p.fallback {
		for range p.all {
			p.next++
			if e := p.all[p.next%len(p.all)]; p.ready[e.node] {
				return e
			}
		}
	}
	b.next++
	return b.all[b.next%len(b.all)]
}

// run checks the nodes until ctx ends.
func (b *balancer) run(ctx context.Context) {
	tick := time.NewTicker(b.every)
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
	resp, err := harness.Request{Method: http.MethodGet, URL: e.url + "/ready"}.Send(ctx, b.http, max(checkTimeout, b.every))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ready[e.node] = err == nil && resp.OK()
}
