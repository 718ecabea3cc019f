package congestion

import (
	"cmp"
	"math/bits"
)

// relief checks that late calls or pings are faster with less company. It has a moving average for each power of two of the company.
type relief [12]struct {
	load
	samples float64
}

// load is the duration of a call or ping, with its company: the ordinary calls or those of its kind, and all calls.
type load struct{ company, total, seconds float64 }

// isAbsent records a late call or ping. It reports whether they are as slow with far less company, so that no limit helps.
func (r *relief) isAbsent(l load, ownKind bool) bool {
	factor, asSlow := 4.0, 0.8
	if ownKind { // a company of equal calls measures the load better
		factor = 2.5
	}
	mean := &r[min(bits.Len(uint(l.company)), len(r)-1)]
	mean.samples = min(mean.samples+1, minLate)
	mean.company += (l.company - mean.company) / mean.samples
	mean.total += (l.total - mean.total) / mean.samples
	mean.seconds += (l.seconds - mean.seconds) / mean.samples
	var least, most load
	for i := range r {
		if r[i].samples > 1 {
			least, most = cmp.Or(least, r[i].load), r[i].load
		}
	}
	return most.company > factor*least.company && most.total > factor*least.total && least.seconds >= asSlow*most.seconds
}
