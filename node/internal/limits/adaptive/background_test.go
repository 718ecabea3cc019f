package adaptive_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

// background is a limit whose requests are all background requests.
type background struct{ adaptive.Limit }

func (b *background) Value() int                          { return b.BackgroundValue() }
func (b *background) Start(now time.Time) adaptive.Ticket { return b.StartBackground(now) }

func TestBackgroundRequestsDoNotFloodSmallServer(t *testing.T) {
	for _, m := range []model{{capacity: 1}, {capacity: 4}, {capacity: 4, batching: true}} {
		m.tokens = true
		got, best := newBackend(m, 1, new(background)).run(100), newBackend(m, 1, fixed(m.capacity)).run(100)
		if got.concurrency > 2*best.concurrency || got.throughput < 0.8*best.throughput {
			t.Errorf("%+v: the first 100 requests have %.2f, and %.2f with the best fixed limit", m, got, best)
		}
	}
}

func TestBackgroundRequestsFillLargeServerWithinFewRounds(t *testing.T) {
	for _, m := range []model{{}, {heavy: true, tokens: true}, {heavy: true}} {
		m.capacity = 250
		const seeds = 20
		var mean float64
		for seed := range uint64(seeds) {
			l := new(background)
			b := newBackend(m, seed, l)
			for l.Value() < m.capacity {
				b.run(1)
			}
			mean += b.now / seeds
		}
		if mean > 10 {
			t.Errorf("%+v: took %.0f times the mean duration of a request", m, mean)
		}
	}
}

func TestSpareSlotExistsOnlyBesideBackgroundRequests(t *testing.T) {
	l, now := new(adaptive.Limits), time.Unix(1, 0)
	if l.Value() != adaptive.Initial || l.ValueWithSpare() != adaptive.Initial {
		t.Fatalf("an unused limit is %d, and %d with the spare slot", l.Value(), l.ValueWithSpare())
	}
	var last adaptive.Ticket
	for range adaptive.Initial {
		last = l.StartBackground(now)
	}
	if l.ValueWithSpare() != adaptive.Initial+1 {
		t.Errorf("beside %d background requests the limit is %d", adaptive.Initial, l.ValueWithSpare())
	}
	if l.Done(last, adaptive.Sample{Outcome: adaptive.Overloaded}, now); l.ValueWithSpare() != adaptive.Initial-1 {
		t.Errorf("after the backend has accepted %d, the limit is %d", adaptive.Initial-1, l.ValueWithSpare())
	}
}
