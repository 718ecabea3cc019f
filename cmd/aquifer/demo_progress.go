package main

import (
	"slices"
	"sync"
	"time"
)

// demoProgress counts the demo's events. The submitters, the target and the receiver update it concurrently, and the screen reads
// snapshots of it.
type demoProgress struct {
	mu    sync.Mutex // guards the fields below, so that a snapshot is consistent
	began time.Time
	demoSnapshot
}

// newDemoProgress returns the counters for a burst that has not started.
func newDemoProgress(rps int, tenants []tenantCounts) *demoProgress {
	return &demoProgress{demoSnapshot: demoSnapshot{rps: rps, tenants: slices.Clone(tenants)}}
}

// begin starts the clock: the burst is about to be sent to the node at server.
func (b *demoProgress) begin(server string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.server, b.began = server, time.Now()
}

// accepted counts a job that the node has accepted.
func (b *demoProgress) accepted(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.accepted++ })
	if !slices.ContainsFunc(b.tenants, func(t tenantCounts) bool { return t.accepted < t.burst }) {
		b.accepting = time.Since(b.began)
	}
}

// released counts a request that reached the target.
func (b *demoProgress) released(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.released++ })
	b.releases = append(b.releases, time.Since(b.began))
}

// delivered counts a webhook that reached the receiver.
func (b *demoProgress) delivered(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.delivered++ })
}

// count applies change to a tenant's counts. The caller must hold mu.
func (b *demoProgress) count(tenant string, change func(*tenantCounts)) {
	for i := range b.tenants {
		if b.tenants[i].name == tenant {
			change(&b.tenants[i])
		}
	}
}

// snapshot returns a copy of the current counts.
func (b *demoProgress) snapshot() demoSnapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.demoSnapshot
	s.elapsed, s.releases, s.tenants = time.Since(b.began), slices.Clone(s.releases), slices.Clone(s.tenants)
	return s
}
