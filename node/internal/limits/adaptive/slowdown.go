package adaptive

import (
	"math"
	"math/bits"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
)

const (
	// queueGrowth is the least factor by which a queue makes calls slower at twice the concurrency.
	queueGrowth = 1.3
	// harmlessWait is the duration of calls below which a queue in the backend is not worth a search.
	harmlessWait = time.Second
)

// latencyCurve holds the durations of plain calls by the concurrency at their start. Calls that wait for a scarce resource get slower
// with each doubling. Long polls and downloads do not, and a change in the mix of calls makes only one step.
type latencyCurve struct {
	levels [bits.UintSize]level // by levelOf
	slow   level                // the level at which findQueue has found a queue
}

// level holds moving averages over the logarithms of durations in seconds.
type level struct{ count, mean, variance float64 }

func levelOf(inFlight int) int { return bits.Len(uint(inFlight - 1)) }

func (c *latencyCurve) add(inFlight int, took time.Duration) {
	if took < timeshare.ShortCall { // it may not need the scarce resource
		return
	}
	l := &c.levels[levelOf(inFlight)]
	l.count = min(l.count+1, smoothing)
	deviation := math.Log(took.Seconds()) - l.mean
	l.mean += deviation / l.count
	l.variance = (1 - 1/l.count) * (l.variance + deviation*deviation/l.count)
}

func (l level) clearlySlower(than level) bool {
	stdErr := math.Sqrt(l.variance/l.count + than.variance/than.count)
	return min(l.count, than.count) >= minResponses/2 && l.mean-than.mean > max(math.Log(queueGrowth), decisive*stdErr)
}

// findQueue checks whether calls have become slower with both doublings up to inFlight. If so, it returns the concurrency before
// them, and the duration after them.
func (c *latencyCurve) findQueue(inFlight int) (limit int, slow time.Duration) {
	top := levelOf(inFlight)
	if top < levelOf(2*Initial) || c.levels[top].mean < math.Log(harmlessWait.Seconds()) {
		return 0, 0
	}
	low, middle, high := c.levels[top-2], c.levels[top-1], c.levels[top]
	if !high.clearlySlower(middle) || !middle.clearlySlower(low) {
		return 0, 0
	}
	c.slow = high
	return max(1<<(top-2), Initial), time.Duration(math.Exp(high.mean) * float64(time.Second))
}

// refuted reports whether calls at a limit have become as slow as they were in the supposed queue.
func (c *latencyCurve) refuted(limit int) bool {
	l := c.levels[levelOf(limit)]
	return min(c.slow.count, l.count) > 0 && c.slow.mean-l.mean < math.Log(queueGrowth)/2
}
