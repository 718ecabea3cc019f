package pace

import (
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// A route gives its host high default limits, because its clients would otherwise call the host directly. A backlog of
// jobs is no such traffic, so the flows with PlainJobs keep the limits of a host without a route. A target that reports
// its quota, or that paces each tenant itself, needs no such protection.

// JobLimits limits all flows with PlainJobs together. 0 means no limit.
type JobLimits struct {
	RPS           float64
	MaxConcurrent int
}

// jobState is what the flows with PlainJobs have used of the JobLimits.
type jobState struct {
	starts   ratemath.Bucket
	inFlight int
	held     int  // how many of Share.held are such flows
	open     bool // the limits had room at the latest Next
}

func (s *jobState) countHeld(plainJobs bool, n int) {
	if plainJobs {
		s.held += n
	}
}

// JobLimits returns the limits that apply to the flows with PlainJobs at present.
func (t *Target[T]) JobLimits() JobLimits {
	if t.budget.reportsQuota || t.budget.HintsPerTenant() {
		return JobLimits{}
	}
	return t.budget.settings.Jobs
}

// HoldsJobs reports whether a flow waits for the JobLimits.
func (t *Target[T]) HoldsJobs() bool { return t.jobs.held > 0 }

// jobWait returns how the JobLimits delay the next job. If For is 0 and the Reason is not NoWait, it waits for Done.
func (t *Target[T]) jobWait(now time.Time) Wait {
	l := t.JobLimits()
	if l.MaxConcurrent > 0 && t.jobs.inFlight >= l.MaxConcurrent {
		return Wait{Reason: WaitConcurrency}
	}
	if l.RPS == 0 {
		return Wait{}
	}
	if wait := t.jobs.starts.Wait(l.RPS, now); wait > 0 {
		return Wait{wait, WaitRate}
	}
	return Wait{}
}

// jobsFull reports whether f must wait for the JobLimits.
func (t *Target[T]) jobsFull(f *Flow[T], now time.Time) bool {
	return f.PlainJobs && t.jobWait(now).Reason != NoWait
}

// jobRoom returns how many dispatches the JobLimits let an idle flow start now.
func (t *Target[T]) jobRoom(f *Flow[T], now time.Time) int {
	switch {
	case !f.PlainJobs || t.JobLimits() == JobLimits{}:
		return math.MaxInt
	case t.jobs.held > 0 || t.jobsFull(f, now):
		return 0
	}
	return 1
}

// holdJobs takes f from the top of the fair queue until the JobLimits have room.
func (t *Target[T]) holdJobs(f *Flow[T], now time.Time) {
	reason := waitreason.Rate
	if t.jobWait(now).Reason == WaitConcurrency {
		reason = waitreason.Concurrency
	}
	f.Waits.Record(reason, now)
	t.jobs.open = false
	t.holdForSlot(f, now.Add(time.Hour))
}

// releaseJobs returns the held flows to the fair queue if the JobLimits have room.
func (t *Target[T]) releaseJobs(now time.Time) {
	t.jobs.open = t.jobs.held == 0 || t.jobWait(now).Reason == NoWait
	if t.jobs.open && t.jobs.held > 0 {
		t.releaseHeld()
	}
}

// countJob counts a dispatch of f. n is 1 at its start, and -1 at its end.
func (t *Target[T]) countJob(f *Flow[T], n int, now time.Time) {
	if !f.PlainJobs {
		return
	}
	t.jobs.inFlight += n
	if rps := t.budget.settings.Jobs.RPS; n > 0 && rps > 0 {
		t.jobs.starts.Take(rps, now)
	}
}

// jobBottleneck returns how the JobLimits delay the given number of jobs.
func (t *Target[T]) jobBottleneck(jobs float64, now time.Time) (b Bottleneck) {
	l := t.JobLimits()
	if l.RPS > 0 && jobs > 0 {
		drain := ratemath.After(t.jobs.starts.Wait(l.RPS, now), jobs-1, l.RPS)
		b = Bottleneck{Limit: waitreason.LimitRate, RPS: l.RPS, Drain: drain}
	}
	if waiting := jobs + float64(t.jobs.inFlight-l.MaxConcurrent); l.MaxConcurrent > 0 && waiting > 0 && t.latency > 0 {
		rps := float64(l.MaxConcurrent) / time.Duration(t.latency).Seconds()
		b.consider(Bottleneck{Limit: waitreason.LimitConcurrency, RPS: rps, Drain: ratemath.Seconds(waiting / rps)})
	}
	return b
}

// jobETA returns how the JobLimits delay a job of f. ahead and others are those of ETA.
func (t *Target[T]) jobETA(f *Flow[T], ahead, others float64, now time.Time) Wait {
	if !f.PlainJobs {
		return Wait{}
	}
	rivals := t.jobs.held
	if f.held {
		rivals--
	}
	b := t.jobBottleneck(ahead+1+min(others, float64(rivals)*(ahead+1)), now)
	if b.Limit == waitreason.LimitConcurrency {
		return Wait{b.Drain, WaitConcurrency}
	}
	return Wait{b.Drain, WaitRate}
}
