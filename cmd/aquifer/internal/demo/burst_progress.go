package demo

import (
	"slices"
	"sync"
	"time"
)

// progress counts the demo's events. The submitters, the target and the receiver update it concurrently, and the screen reads
// snapshots of it.
type progress struct {
	mu     sync.Mutex // guards the fields below, so that a snapshot is consistent
	began  time.Time
	counts snapshot
}

// newProgress returns the counters for a burst that has not started.
func newProgress(rps int, tenants []tenantCounts) *progress {
	return &progress{counts: snapshot{rps: rps, tenants: slices.Clone(tenants)}}
}

// begin starts the clock: the burst is about to be sent to the node at server.
func (b *progress) begin(server string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counts.server, b.began = server, time.Now()
}

// accepted counts a job that the node has accepted.
func (b *progress) accepted(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.accepted++ })
	if !slices.ContainsFunc(b.counts.tenants, func(t tenantCounts) bool { return t.accepted < t.burst }) {
		b.counts.accepting = time.Since(b.began)
	}
}

// released counts a request that reached the target.
func (b *progress) released(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.released++ })
	b.counts.releases = append(b.counts.releases, time.Since(b.began))
}

// delivered counts a webhook that reached the receiver.
func (b *progress) delivered(tenant string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(tenant, func(t *tenantCounts) { t.delivered++ })
}

// count applies change to a tenant's counts. The caller must hold mu.
func (b *progress) count(tenant string, change func(*tenantCounts)) {
	for i := range b.counts.tenants {
		if b.counts.tenants[i].name == tenant {
			change(&b.counts.tenants[i])
		}
	}
}

// snapshot returns a copy of the current counts.
func (b *progress) snapshot() snapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.counts
	s.elapsed, s.releases, s.tenants = time.Since(b.began), slices.Clone(s.releases), slices.Clone(s.tenants)
	return s
}
