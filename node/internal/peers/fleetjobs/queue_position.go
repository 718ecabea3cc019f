package fleetjobs

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ETAMS returns the estimated time until dispatch in milliseconds, or nil if there is no estimate.
func ETAMS(snap apiwire.Standing) *int64 {
	switch snap.For {
	case forNotReady, forPoolEmpty, forTargetDown, forPromptCache:
		return nil
	}
	return new(snap.ETA.Milliseconds())
}

// waiting is the JSON form of why a job waits and when it may run.
type waiting struct {
	For       string `json:"for"`
	Position  int    `json:"position,omitempty"` // absent while the job is not in its queue
	ETAMS     *int64 `json:"eta_ms,omitempty"`   // absent if there is no estimate
	Since     int64  `json:"since"`
	WaitsFor  string `json:"waits_for,omitempty"` // the first unfinished job of its order key
	DownSince int64  `json:"down_since,omitzero"`
	HeldUntil int64  `json:"held_until,omitzero"`
	LastError string `json:"last_error,omitzero"`
}

// The reasons for waiting that this package sets or checks.
const (
	forBackoff     = "backoff"      // the node chose the retry delay
	forRetryAfter  = "retry_after"  // the target chose the retry delay
	forNotReady    = "not_ready"    // the target is paused or the node is not ready, so there is no ETA
	forPoolEmpty   = "pool_empty"   // the pool has no members, so there is no ETA
	forTargetDown  = "target_down"  // the target is down, so there is no ETA
	forPromptCache = "prompt_cache" // later calls pass the held call, so its position gives no ETA
)

// waitingOf explains why a job waits. It returns nil if the job is running or finished, or if its position cannot be
// read now.
func (s *Service) waitingOf(ctx context.Context, snap job.Snapshot) *waiting {
	st := snap.State
	switch {
	case st.Phase().Ended():
		return nil
	case st.Parked() && snap.Job.Request.After != "":
		return &waiting{For: waitreason.Group.String(), Since: snap.Job.CreatedAt}
	case st.Parked():
		return s.orderOf(snap.Job)
	case st.Delayed():
		return delayOf(snap)
	case st.DueAt != 0 && !mayReturnToHold(st):
		return retryOf(st)
	case st.DueAt == 0 && st.Open():
		return nil
	}
	at, ok, err := s.cfg.Standing(ctx, job.Entry{Lane: snap.Job.Lane(), Order: st.Order, ID: snap.Job.ID})
	switch {
	case st.DueAt != 0 && at.For != forTargetDown:
		return retryOf(st)
	case st.DueAt == 0 && (err != nil || !ok):
		return nil
	}
	w := &waiting{For: at.For, Position: at.Position, ETAMS: ETAMS(at), Since: at.Since.UnixMilli()}
	if at.Since.IsZero() {
		w.Since = snap.Job.CreatedAt
	}
	if at.For == forTargetDown {
		w.DownSince, w.HeldUntil, w.LastError = at.Held.Since.UnixMilli(), at.Held.Until.UnixMilli(), at.Held.Error
	}
	return w
}

// mayReturnToHold reports whether a job's retry has the short delay after which held work waits in its queue
// again.
func mayReturnToHold(st job.State) bool {
	n := len(st.Attempts)
	return n > 0 && !st.Attempts[n-1].Asked && st.Attempts[n-1].RetryWaitMS == pace.MinBackoff.Milliseconds()
}

// retryOf describes the wait of a job whose retry is scheduled.
func retryOf(st job.State) *waiting {
	w := &waiting{For: forBackoff, ETAMS: new(max(st.DueAt-time.Now().UnixMilli(), 0))}
	if n := len(st.Attempts); n > 0 {
		last := st.Attempts[n-1]
		w.Since = last.StartedAt + last.DurationMS
		if last.Asked {
			w.For = forRetryAfter
		}
	}
	return w
}

// forDelay is the waiting.for of a job that waits for its execute_after.
const forDelay = "delay"

// delayOf describes the wait of a job that is not due yet.
func delayOf(snap job.Snapshot) *waiting {
	w := retryOf(snap.State)
	w.For, w.Since = forDelay, snap.Job.CreatedAt
	return w
}

// orderOf describes the wait of a job that is parked behind its order key.
func (s *Service) orderOf(j *job.Job) *waiting {
	w := &waiting{For: waitreason.Order.String(), Since: j.CreatedAt}
	if s.cfg.Live == nil {
		return w
	}
	if id := s.cfg.Live(j).WaitsFor; !id.IsZero() && id != j.ID {
		w.WaitsFor = id.String()
	}
	return w
}
