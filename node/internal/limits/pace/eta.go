package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// ETA estimates the time until a waiting job of flow f starts, and the main reason for the wait. ahead is the number of jobs
// before it in f, and others is the number waiting in all other flows.
//
// The estimate assumes constant rates, unchanged latency and equal weights. If the target has never responded, its latency is
// unknown and a wait for a concurrency slot counts as zero. The estimate includes the cost budget and the limits of the job's
// API key, which ETA takes from the latest Quote for f.
func (t *Target[T]) ETA(f *Flow[T], ahead, others int, now time.Time) Wait {
	return t.PricedETA(f, nil, ahead, others, now)
}

// PricedETA is ETA for a job with the API key of p. The jobs of one flow have different keys if they name different models. p
// may be nil.
func (t *Target[T]) PricedETA(f *Flow[T], p *Price, ahead, others int, now time.Time) Wait {
	foreign := min(float64(max(others, 0)), t.otherDispatches(f, ahead))
	mine := float64(max(ahead, 0))
	w := t.drainTime(mine+foreign, now)
	if w.Reason != NoWait && foreign > mine {
		w.Reason = WaitFairShare
	}
	if t.metering().Enabled() {
		if m := t.meteredETA(f, p, mine, float64(max(others, 0)), now); m.For > w.For {
			w = m
		}
	}
	if j := t.jobETA(f, mine, float64(max(others, 0)), now); j.For > w.For {
		w = j
	}
	if f.limit > 0 {
		if d := ratemath.Seconds((mine + float64(f.inFlight)) / float64(f.limit) * time.Duration(f.latency).Seconds()); d > w.For {
			w = Wait{d, WaitConcurrency}
		}
	}
	own := f.throttle.wait(now)
	if own.Reason == WaitRetryAfter {
		return Wait{ratemath.Add(own.For, w.For), WaitRetryAfter}
	}
	if rate := f.OwnRate(); rate > 0 {
		own.For = ratemath.Add(own.For, ratemath.Seconds(mine/rate))
	}
	if own.For > w.For {
		return Wait{own.For, WaitRate}
	}
	return w
}

// minLatencySamples is the number of dispatches after which a cold start no longer dominates a target's average latency.
const minLatencySamples = 16

// LeastWait returns a lower bound of PricedETA. It ignores other flows, and the hints and failures that lower a rate for a while.
func (t *Target[T]) LeastWait(f *Flow[T], p *Price, ahead int, now time.Time) time.Duration {
	s, turns := &t.budget.settings, float64(max(ahead, 0))
	wait := ratemath.Add(max(f.throttle.until.Sub(now), 0), ratemath.Seconds(turns/s.RPS))
	if t.done >= minLatencySamples && !s.Rising {
		wait = max(wait, ratemath.Seconds(float64(ahead/s.MaxConcurrent)*time.Duration(t.latency).Seconds()/2))
	}
	if t.metering().Enabled() {
		wait = max(wait, t.meteredETA(f, p, turns, 0, now).For)
	}
	return wait
}

// drainTime estimates the time until a dispatch starts that has the given number of dispatches ahead of it.
func (t *Target[T]) drainTime(turns float64, now time.Time) Wait {
	b := &t.budget
	rate := ratemath.Add(b.starts.Wait(b.Rate(), now), ratemath.Seconds(turns/b.Rate()))
	var slots Wait
	if most := b.MaxConcurrent(); turns >= float64(most-b.inFlight) {
		rounds := (turns - float64(most-b.inFlight) + 1) / float64(most)
		slots = Wait{ratemath.Seconds(rounds * time.Duration(t.latency).Seconds()), WaitConcurrency}
	}
	switch {
	case slots.Reason != NoWait && (slots.For >= rate || t.latency == 0):
		return Wait{max(slots.For, rate), WaitConcurrency}
	case rate > 0:
		return Wait{rate, WaitRate}
	}
	return Wait{}
}

// otherDispatches estimates how many dispatches of other flows precede a job that has ahead jobs before it in f. It assumes
// that no other flow runs out of work.
func (t *Target[T]) otherDispatches(f *Flow[T], ahead int) float64 {
	s := &t.share
	newcomers, others := s.newcomers.ahead(f, s.cutoff), t.flowsAhead(f)
	if f.newcomer != nil {
		others = min(others, maxNewcomerPasses) + s.newcomers.interleaved(newcomers, s.waiting)
	}
	return float64(s.otherFlows(f)*max(ahead, 0)+newcomers) + others
}

// otherFlows returns how many flows compete with f.
func (s *Share[T]) otherFlows(f *Flow[T]) int {
	n := len(s.waiting) + s.newcomers.rivals(f, s.cutoff)
	if f.waiting {
		n--
	}
	return n
}

// maxSampledFlows limits how many flows an estimate examines.
const maxSampledFlows = 1000

// flowsAhead estimates an upper bound on the number of flows in the heap that are served before f.
func (t *Target[T]) flowsAhead(f *Flow[T]) float64 {
	if t.share.Next() == f {
		return 0
	}
	all := t.share.waiting
	start := max(f.finish, t.share.now)
	if f.newcomer != nil {
		start = max(start, t.share.newcomers.finish)
	}
	var seen, before float64
	for i := 0; i < len(all); i += 1 + len(all)/maxSampledFlows {
		seen++
		if w := &all[i]; w.flow != f && w.flow.finish <= start {
			before++
		}
	}
	return before * float64(len(all)) / max(seen, 1)
}
