package adaptive

import (
	"math"
	"math/bits"
	"time"
)

const (
	// tenantBuckets bounds the number of kinds, and lets clients that call only once share one.
	tenantBuckets = 251
	// sameWeight is the factor within which a new kind gets the typical weight, so that uniform calls all weigh the same.
	sameWeight = 4
	// staleWeight is the factor by which a kind's duration must differ from its weight to replace it.
	staleWeight = 8
)

// kind groups the plain calls that are likely to cost the same: those of one tenant whose responses are of a similar size.
type kind struct{ tenant, size uint8 }

type kindWeight struct {
	seconds  float64
	duration trend
}

// weights stands in for token counts. Counted in responses, throughput would follow the cheapest calls and ignore those that use the
// backend's time. The work of a response is instead a past duration of its kind. It need not be accurate, but it must not follow the
// load, so it rarely changes.
type weights struct {
	kinds map[kind]kindWeight
	// typical is the weight of the calls that do most of the work: the mean of the recent weights, each weighted by itself.
	typical, recentWork float64
	collected           response
}

// weigh returns the work of a response.
func (w *weights) weigh(tenant uint64, bytes int64, took time.Duration) float64 {
	if w.kinds == nil {
		w.kinds = make(map[kind]kindWeight)
	}
	// The sizes are below 8 KB, 128 KB, 2 MB and so on.
	key := kind{uint8(tenant % tenantBuckets), uint8(bits.Len64(uint64(bytes)>>10) / 4)} //nolint:gosec // both are small
	k := w.kinds[key]
	k.duration.add(max(took, time.Microsecond).Seconds())
	usual := math.Exp(k.duration.recent)
	mayChange := usual < k.seconds || k.duration.count <= minResponses // a queue in the backend can make a call any amount slower
	if mayChange && !within(staleWeight, usual, k.seconds) {
		k.seconds = usual
		if within(sameWeight, usual, w.typical) {
			k.seconds = w.typical
		}
	}
	w.kinds[key] = k
	return k.seconds
}

func within(factor, a, b float64) bool { return a < factor*b && b < factor*a }

// outweighsHistory reports whether one response has more work than all recent ones together.
func (w *weights) outweighsHistory(work float64) bool {
	return w.typical > 0 && work > max(w.recentWork, staleWeight*w.typical)
}

// collect adds up cheap responses until they amount to a typical one. A measurement that needs some responses thus cannot end before
// any expensive call has.
func (w *weights) collect(r response) (sum response, complete bool) {
	w.recentWork += r.work
	w.typical += (r.work - w.typical) * r.work / w.recentWork
	sum = response{work: w.collected.work + r.work, cost: w.collected.cost + r.cost, took: w.collected.took + r.took}
	sum.plainCalls = w.collected.plainCalls + 1
	if sum.work < w.typical/2 {
		w.collected = sum
		return response{}, false
	}
	w.collected = response{}
	w.recentWork -= w.recentWork / smoothing
	return sum, true
}
