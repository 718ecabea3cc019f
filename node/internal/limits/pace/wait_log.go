package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// recordWait notes what delays every flow. An outage comes first, because it is what has lowered the limits.
func (t *Target[T]) recordWait(r waitreason.Reason, now time.Time) {
	if t.budget.Holding(now) {
		r = waitreason.TargetDown
	}
	t.Waits.Record(r, now)
}

// ownReason names the cause of a positive Flow.wait.
func (f *Flow[T]) ownReason() waitreason.Reason {
	switch {
	case f.full():
		return waitreason.Concurrency
	case f.limits != nil && f.limits.rate.value > 0 && f.limits.rate.value == f.OwnRate(): // the target has asked for this rate
		return waitreason.Rate
	default:
		return waitreason.Slowdown
	}
}

// keyReason names the limit of an API key that delays a job.
func (t *Target[T]) keyReason(k *apiKey[T], d *quota.Demand, now time.Time) waitreason.Reason {
	switch k.Bottleneck(d, t.ramp(), now).Cause {
	case quota.ByThrottle:
		return waitreason.Slowdown
	case quota.ByRamp:
		return waitreason.Ramp
	case quota.ByReportedLimit:
		return waitreason.Quota
	}
	if len(k.Views(now)) > 0 { // the job is spread over the quota's window
		return waitreason.Quota
	}
	return waitreason.Slowdown
}

// backendReason names what keeps the backends of a pool from starting a job.
func backendReason(p *Price, d quota.Demand) waitreason.Reason {
	switch outage := p.Pooled.OutageReason(); {
	case outage != waitreason.None:
		return outage
	case p.Pooled.DrainTime(d, 0) == 0:
		return waitreason.Concurrency
	case p.Pooled.Bottleneck(d).Cause == quota.ByReportedLimit:
		return waitreason.Quota
	default:
		return waitreason.Slowdown
	}
}
