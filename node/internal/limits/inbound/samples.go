package inbound

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	// maxSamples limits the latencies kept per tick. Newer samples overwrite the oldest.
	maxSamples = 8192
	stripes    = 16
)

// samples counts inserts and keeps their latest latencies between two calls to take. It is safe for concurrent use without a
// lock. Each insert goes to a random stripe, so that two processors rarely write to the same one.
type samples struct {
	stripes [stripes]stripe
}

type stripe struct {
	inserts   atomic.Int64                       // since the last take
	latencies [maxSamples / stripes]atomic.Int64 // a ring, in ns; 0 for none
}

// add records one insert and its latency.
func (s *samples) add(took time.Duration) {
	one := &s.stripes[rand.Uint64()%stripes]
	i := uint64(one.inserts.Add(1)-1) % uint64(len(one.latencies))
	one.latencies[i].Store(max(int64(took), 1))
}

// take returns the number of inserts since the last call, and appends their latencies to buf. A concurrent insert is reported
// by this call or the next.
func (s *samples) take(buf []time.Duration) (inserts int, latencies []time.Duration) {
	for i := range s.stripes {
		one := &s.stripes[i]
		inserts += int(one.inserts.Swap(0))
		for j := range one.latencies {
			if took := one.latencies[j].Swap(0); took > 0 {
				buf = append(buf, time.Duration(took))
			}
		}
	}
	return inserts, buf
}
