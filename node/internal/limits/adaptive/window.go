package adaptive

import (
	"cmp"
	"math"
	"time"
)

const (
	// A measurement needs minResponses and minSeconds, which covers the jitter of a scheduler. It ends at maxResponses, or ten
	// rounds if that is more, however imprecise it is.
	minResponses, maxResponses = 8, 2000
	minSeconds                 = 0.25

	// minSpread is how much the tokens must vary for a regression.
	minSpread = 0.1

	// Without token counts, the coefficient of variation is taken to be hiddenVariation times the measured one, up to that of a
	// heavy-tailed workload. With them, tokenVariation is taken as that of the time per token.
	hiddenVariation, heavyVariation, tokenVariation = 3, 1.3, 0.3
)

// response is a request that the backend has served.
type response struct {
	work            float64 // tokens, or 1
	sized           bool    // the response reported its tokens
	cost            float64 // the request's share of the backend's time, in seconds
	took, firstByte time.Duration
}

// window measures the throughput at one limit.
type window struct {
	warmUp int // responses to skip before the measurement starts
	unused int // responses since the last one that found the limit in use
	// noiseBound is the noise at a lower limit, which a shorter queue hid less, or 0 if that is unknown.
	noiseBound float64

	responses, sized   int
	seconds, discarded float64 // the time measured, and the part of it that went to requests without a result
	requestSeconds     float64 // the integral of the requests in flight over seconds

	work, cost, workSquared, costSquared, workCost float64 // sums over the responses

	streams          int
	firstByte, total time.Duration // sums over the streams
}

func (w *window) pass(seconds float64, inFlight int) {
	w.seconds += seconds
	w.requestSeconds += seconds * float64(inFlight)
}

func (w *window) discard(cost float64) { w.discarded += cost }

func (w *window) add(r response) {
	w.responses++
	w.unused = 0
	w.work += r.work
	w.cost += r.cost
	w.workSquared += r.work * r.work
	w.costSquared += r.cost * r.cost
	w.workCost += r.work * r.cost
	if r.sized {
		w.sized++
	}
	if r.firstByte > 0 {
		w.streams++
		w.firstByte += r.firstByte
		w.total += r.took
	}
}

// enough reports whether the window is long enough for its standard error to mean something.
func (w *window) enough(limit int) bool {
	return w.responses >= max(minResponses, limit) && w.cost > 0 && max(w.seconds, w.cost) >= minSeconds
}

// precise reports whether the standard error is at most stdErr, or will not get there in reasonable time.
func (w *window) precise(stdErr float64, limit int) bool {
	return w.stdErr() <= stdErr || w.responses >= max(maxResponses, 10*limit)
}

// variation returns the coefficient of variation of the cost, as far as the work does not explain it.
func (w *window) variation() float64 {
	v := w.costSquared/(w.cost*w.cost) - 2*w.workCost/(w.work*w.cost) + w.workSquared/(w.work*w.work)
	return math.Sqrt(max(v, 0) * float64(w.responses))
}

// noise returns the coefficient of variation of a response's contribution to the throughput. Requests that queue in the backend are
// not independent, because each waits for the work of others. That has opposite effects with and without token counts.
func (w *window) noise() float64 {
	variation := w.variation()
	if 2*w.sized <= w.responses { // the waits hide how much the requests vary
		return max(variation, min(hiddenVariation*variation, heavyVariation, cmp.Or(w.noiseBound, heavyVariation)))
	}
	// The waits cancel out. What remains is the progress of the requests in flight at both ends of the window.
	return min(variation, math.Hypot(math.Sqrt(2*w.meanInFlight()*w.workSquared)/w.work, tokenVariation))
}

// stdErr returns the relative standard error of throughput. If responses come in waves, the window may end within one. The elapsed
// time and the cost then disagree.
func (w *window) stdErr() float64 {
	n := float64(w.responses)
	wave := min(math.Abs(w.elapsed()/w.cost-1), w.meanInFlight()/n/2) * min(hiddenVariation*w.variation(), 1)
	return math.Hypot(w.noise()/math.Sqrt(n), wave)
}

func (w *window) elapsed() float64 { return max(w.seconds-w.discarded, w.cost/2) }

func (w *window) meanInFlight() float64 {
	return w.requestSeconds / max(w.seconds, math.SmallestNonzeroFloat64)
}

// throughput returns the work per second.
//
// Dividing by the elapsed time ignores the progress of the requests in flight. Dividing by the cost of the responses favors short
// requests, which end first. The first error dominates if the work predicts the cost, and the second if it does not. The squared
// coefficient of variation weighs them, as in the correction term of the renewal function.
func (w *window) throughput() float64 {
	weight := min(math.Pow(max(w.variation(), w.noise()), 2), 1)
	return w.work / (w.cost + weight*(w.elapsed()-w.cost))
}

// meanFirstByte returns the mean time to the first byte, or 0 if few responses were streams.
func (w *window) meanFirstByte() time.Duration {
	if w.streams < minResponses {
		return 0
	}
	return w.firstByte / time.Duration(w.streams)
}

// queuedShare returns the part of their time that streams waited in the backend's queue. unqueued is the time to the first byte
// without a queue.
func (w *window) queuedShare(unqueued time.Duration) float64 {
	if unqueued == 0 || w.meanFirstByte() <= unqueued {
		return 0
	}
	return float64(w.meanFirstByte()-unqueued) * float64(w.streams) / float64(w.total)
}

// apparentQueue returns the part of a request's time that looks like waiting: a late first byte, or the time that
// does not grow with the tokens. A fixed overhead looks the same, so only a probe can confirm a queue.
func (w *window) apparentQueue(unqueued time.Duration) float64 {
	if 2*w.streams > w.responses {
		return w.queuedShare(unqueued)
	}
	n := float64(w.responses)
	spread := n*w.workSquared/(w.work*w.work) - 1 // the squared coefficient of variation
	if 2*w.sized <= w.responses || spread < minSpread {
		return 0
	}
	return 1 - (n*w.workCost/(w.work*w.cost)-1)/spread // the intercept of a linear regression
}

func (w *window) point() point {
	return point{inFlight: w.meanInFlight(), throughput: w.throughput()}
}
