package adaptive_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

// settling returns the number of responses within which a limit must have found the backend's capacity. Heavy-tailed durations
// without token counts need many more, because only their number can average them out.
func (b *backend) settling() int {
	if b.heavy && !b.tokens {
		return 6000 + 60*b.capacity
	}
	return 800 + 60*b.capacity
}

// score lets the limit settle, and returns its result relative to that of the best fixed limit.
func (b *backend) score() result {
	b.run(b.settling())
	got, best := b.run(2*b.settling()), newBackend(b.model, 0, fixed(b.capacity)).run(500)
	return result{got.throughput / best.throughput, got.concurrency / best.concurrency}
}

func (r result) good() bool { return r.throughput >= 0.9 && r.concurrency <= 2 }

func TestLimitFindsAndFollowsCapacity(t *testing.T) {
	var models []model
	for _, capacity := range []int{1, 8, 200} {
		for _, m := range []model{{}, {heavy: true, tokens: true}, {heavy: true, tokens: true, streams: true}, {heavy: true}} {
			m.capacity = capacity
			models = append(models, m)
			m.batching = true
			models = append(models, m)
			m.shares = true
			models = append(models, m)
		}
	}
	for _, m := range models {
		t.Run(fmt.Sprintf("%+v", m), func(t *testing.T) {
			t.Parallel()
			seeds := 1
			if m.heavy && !m.tokens { // a few runs in a hundred stay too high for a while, so the majority counts
				seeds = 3
			}
			for i, scores := range scoresOf(m, seeds) {
				if bad := slices.DeleteFunc(scores, result.good); 2*len(bad) > seeds {
					t.Errorf("%s: %.2f of the best fixed limit", [...]string{"at first", "halved", "doubled"}[i], bad)
				}
			}
		})
	}
}

// scoresOf returns the scores of each seed at the model's capacity, after it has halved, and after it has doubled again.
func scoresOf(m model, seeds int) (scores [3][]result) {
	half := max(m.capacity/2, 1)
	for seed := range seeds {
		b := newBackend(m, uint64(seed), new(adaptive.Limit))
		for i, capacity := range []int{m.capacity, half, 2 * half} {
			b.capacity = capacity
			scores[i] = append(scores[i], b.score())
		}
	}
	return scores
}

func TestLimitReachesLargeCapacityWithinFewRounds(t *testing.T) {
	for _, m := range []model{{capacity: 200}, {capacity: 200, heavy: true, tokens: true}} {
		l := new(adaptive.Limit)
		b := newBackend(m, 1, l)
		for l.Value() < m.capacity {
			b.run(1)
		}
		if b.now > 20 {
			t.Errorf("%+v: took %.0f times the mean duration of a request", m, b.now)
		}
	}
}

func TestLowDemandKeepsLimit(t *testing.T) {
	l := new(adaptive.Limit)
	b := newBackend(model{capacity: 50, heavy: true, tokens: true}, 1, l)
	b.clients[0].demand = 3
	if b.run(2000); l.Value() != adaptive.Initial || !strings.HasPrefix(l.Explain(), "no comparison yet") {
		t.Fatalf("an unused limit is %d: %s", l.Value(), l.Explain())
	}
	b.clients[0].demand = 1000
	b.run(5000)
	b.clients[0].demand = 3
	if b.run(20_000); l.Value() < 45 || !strings.Contains(l.Explain(), "tokens/s with") {
		t.Errorf("after a quiet period the limit is %d: %s", l.Value(), l.Explain())
	}
}

func TestLimitCoversDemandBelowCapacity(t *testing.T) {
	for _, demand := range []int{8, 10, 20, 70} {
		b := newBackend(model{capacity: 200, heavy: true, tokens: true}, 1, new(adaptive.Limit))
		b.clients[0].demand = demand
		b.run(1000)
		if got := b.run(10_000).throughput / float64(demand); got < 0.95 {
			t.Errorf("%d clients get %.2f of their throughput without a limit", demand, got)
		}
	}
}

func TestUnusedLimitFallsWhenBackendSlowsDown(t *testing.T) {
	b := newBackend(model{capacity: 200, heavy: true, tokens: true, streams: true}, 1, new(adaptive.Limit))
	b.run(10_000)
	b.clients[0].demand = 60
	b.run(1000)
	b.capacity = 4
	b.run(2000)
	if got := b.run(2000); got.concurrency > 8 || got.throughput < 3.6 {
		t.Errorf("%.1f at a capacity of 4", got)
	}
}

func TestRejectionsSetLimit(t *testing.T) {
	for _, capacity := range []int{1, 3, 20} {
		b := newBackend(model{capacity: capacity, heavy: true, tokens: true, rejects: true}, 1, new(adaptive.Limit))
		got := b.run(5000)
		if rejected := b.clients[0].rejected; got.throughput < 0.9*float64(capacity) || rejected > 50 {
			t.Errorf("capacity %d: throughput %.1f with %d rejections", capacity, got.throughput, rejected)
		}
	}
}

// Each node would win a larger part of the backend with a higher limit. The streams' first bytes show the queue that results.
func TestNodesThatShareBackendDoNotOutbidEachOther(t *testing.T) {
	limits := []limiter{new(adaptive.Limit), new(adaptive.Limit)}
	b := newBackend(model{capacity: 32, heavy: true, tokens: true, streams: true}, 1, limits...)
	b.run(50_000)
	if got := b.run(50_000); got.concurrency > 48 || got.throughput < 0.9*16 {
		t.Errorf("one of two nodes has %.1f at a capacity of 32", got)
	}
}

// A local model serves a call a second or less, so hundreds of responses would be too long to wait for.
func TestSmallServerIsFoundWithinFewResponses(t *testing.T) {
	for _, m := range []model{{capacity: 1}, {capacity: 2, streams: true}, {capacity: 4}, {capacity: 4, batching: true}} {
		m.heavy, m.tokens = true, true
		const seeds = 20
		var mean result
		for seed := range uint64(seeds) {
			b := newBackend(m, seed, new(adaptive.Limit))
			b.run(30)
			got, best := b.run(100), newBackend(m, 0, fixed(m.capacity)).run(100)
			mean.throughput += got.throughput / best.throughput / seeds
			mean.concurrency += got.concurrency / best.concurrency / seeds
		}
		if capacity := float64(m.capacity); mean.throughput < 0.9 || mean.concurrency*capacity > 2*capacity+1 {
			t.Errorf("%+v: %.2f of the best fixed limit", m, mean)
		}
	}
}

func TestShortcutAtMostHalvesLimitOfSeveralSlots(t *testing.T) {
	for seed := range uint64(50) {
		l := new(adaptive.Limit)
		b := newBackend(model{capacity: 4, heavy: true, tokens: true, batching: true}, seed, l)
		if b.run(20); l.Value() < adaptive.Initial/2 {
			t.Errorf("seed %d: the limit is %d", seed, l.Value())
		}
	}
}

func TestRejectionOfOvertakenRequestKeepsCapacity(t *testing.T) {
	const capacity = 5
	l, now := new(adaptive.Limit), time.Unix(1, 0)
	var tickets []adaptive.Ticket
	for range adaptive.Initial {
		tickets = append(tickets, l.Start(now))
	}
	for _, ticket := range tickets[2 : 2+adaptive.Initial-capacity] {
		l.Done(ticket, adaptive.Sample{Outcome: adaptive.Overloaded}, now)
	}
	if l.Value() != capacity {
		t.Errorf("the limit is %d after the backend has accepted %d", l.Value(), capacity)
	}
}
