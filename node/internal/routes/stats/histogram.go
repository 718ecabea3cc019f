package stats

import (
	"math"
	"time"
)

// histogram counts durations of up to an hour. Bucket 0 holds those below 1 ms, and each further one is 19 % wider than the last.
type histogram struct {
	buckets [22*bucketsPerDoubling + 1]uint32
	longest time.Duration
}

const bucketsPerDoubling = 4

func (h *histogram) add(d time.Duration) {
	at := 0
	if d >= time.Millisecond {
		at = min(1+int(math.Log2(float64(d)/float64(time.Millisecond))*bucketsPerDoubling), len(h.buckets)-1)
	}
	h.buckets[at]++
	if h.buckets[at] == math.MaxUint32 {
		for i := range h.buckets {
			h.buckets[i] /= 2
		}
	}
	h.longest = max(h.longest, d)
}

// quantile returns the duration that the fraction q of all durations does not exceed, within 10 %.
func (h *histogram) quantile(q float64) time.Duration {
	var total, seen float64
	for _, n := range h.buckets {
		total += float64(n)
	}
	for at, n := range h.buckets {
		seen += float64(n)
		if seen < q*total {
			continue
		}
		if at > 0 {
			return min(time.Duration(math.Exp2((float64(at)-0.5)/bucketsPerDoubling)*float64(time.Millisecond)), h.longest)
		}
		break
	}
	return 0
}
