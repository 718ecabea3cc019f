package congestion

import (
	"cmp"
	"math/bits"
	"time"
)

// relief checks that late calls or pings are faster with less company. It has a moving average for each power of two of the company.
type relief [12]load

// load is the mean duration of calls or pings, with their company: the ordinary calls or those of their kind, and all calls.
type load struct{ company, total, seconds, samples float64 }

// isAbsent records a late call or ping. It reports whether they are as slow with factor times less company, so that no limit helps.
func (r *relief) isAbsent(company, total int, took time.Duration, factor float64) bool {
	const asSlow = 0.8
	mean := &r[min(bits.Len(uint(company)), len(r)-1)]
	mean.samples = min(mean.samples+1, minLate)
	mean.company += (float64(company) - mean.company) / mean.samples
	mean.total += (float64(total) - mean.total) / mean.samples
	mean.seconds += (took.Seconds() - mean.seconds) / mean.samples
	var least load
	for _, more := range r {
		if more.samples > 1 {
			if least = cmp.Or(least, more); more.company > factor*least.company && more.total > factor*least.total {
				return least.seconds >= asSlow*more.seconds // with still more company they may really queue
			}
		}
	}
	return false
}
