package adaptive_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

// flaky is the limit of a backend that rejects one request in twenty at any load. Each is sent again at once.
type flaky struct {
	adaptive.Limit
	random *rand.Rand
}

func (f *flaky) Start(now time.Time) adaptive.Ticket {
	for f.random.IntN(20) == 0 {
		f.Done(f.Limit.Start(now), adaptive.Sample{Outcome: adaptive.Overloaded}, now)
	}
	return f.Limit.Start(now)
}

func TestSporadicRejectionsDoNotCollapseLimit(t *testing.T) {
	for seed := range uint64(5) {
		b := newBackend(model{capacity: 40, heavy: true, tokens: true}, seed, &flaky{random: rand.New(rand.NewPCG(seed, 2))})
		early := b.run(1000)
		b.run(3000)
		if late := b.run(5000); early.throughput < 6 || late.throughput < 30 {
			t.Errorf("seed %d: the throughput is %.1f at first and then %.1f, at a capacity of 40", seed, early.throughput, late.throughput)
		}
	}
}

func TestRejectionsFollowLostCapacity(t *testing.T) {
	l := new(adaptive.Limit)
	b := newBackend(model{capacity: 20, heavy: true, tokens: true, rejects: true}, 1, l)
	b.run(2000)
	b.capacity = 5
	b.run(100)
	before := b.clients[0].rejected
	if b.run(2000); b.clients[0].rejected-before > 40 {
		t.Errorf("%d of 2,000 requests were rejected at a limit of %d", b.clients[0].rejected-before, l.Value())
	}
}
