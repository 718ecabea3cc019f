// Package progress divides the life of a job into waiting and running. It needs only what the job's attempts already record.
package progress

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The values of View.Phase.
const (
	Waiting  = "waiting"
	Running  = "running"
	Finished = "finished"
)

// View is the JSON form of a job's progress. ElapsedMS is the sum of WaitMS and RunMS.
type View struct {
	Phase     string `json:"phase"`
	ElapsedMS int64  `json:"elapsed_ms"`
	WaitMS    int64  `json:"wait_ms"`
	RunMS     int64  `json:"run_ms"`
	// WaitReason is what a waiting job waits for now, and what any other job has waited for the longest.
	WaitReason string `json:"wait_reason,omitempty"`
	// Backend is the pool member or the host that got the latest request. A waiting job has none.
	Backend string `json:"backend,omitempty"`
}

// Live is the part of an unfinished job's state that is only in memory.
type Live struct {
	Attempt  job.Attempt       // the start of the attempt in flight; zero if there is none
	Queued   waitreason.Reason // what delays the job's tenant queue
	WaitsFor job.ID            // the current job of its order key; zero if there is none
}

// QueuedAt returns when a job joined its queue for its next attempt.
func QueuedAt(j *job.Job, attempts []job.Attempt) time.Time {
	from, ms, _ := scheduledWait(j, attempts)
	return time.UnixMilli(from + ms)
}

// scheduledWait returns the start, the length and the reason of the wait outside the queue that follows the given attempts.
func scheduledWait(j *job.Job, attempts []job.Attempt) (from, ms int64, _ waitreason.Reason) {
	if len(attempts) == 0 {
		return j.CreatedAt, max(j.Request.ExecuteAfter-j.CreatedAt, 0), waitreason.Delay
	}
	last, reason := &attempts[len(attempts)-1], waitreason.Backoff
	if last.Asked {
		reason = waitreason.RetryAfter
	}
	return last.StartedAt + last.DurationMS, last.RetryWaitMS, reason
}

// Of returns the progress of a job.
func Of(s job.Snapshot, live Live, now time.Time) View {
	v, attempts, end := View{Phase: Waiting}, s.State.Attempts, now.UnixMilli()
	switch open := live.Attempt; {
	case s.State.Phase().Ended():
		v.Phase, end = Finished, s.State.EndedAt
	case open.Number > 0 && !s.State.Recorded(open.Number):
		open.DurationMS = max(end-open.StartedAt, 0)
		v.Phase, attempts = Running, append(slices.Clip(attempts), open)
	}
	for i := range attempts {
		v.RunMS += attempts[i].DurationMS
	}
	v.ElapsedMS = max(end-s.Job.CreatedAt, v.RunMS)
	v.WaitMS = v.ElapsedMS - v.RunMS

	reason := live.Queued
	switch {
	case v.Phase != Waiting:
		reason = longestReason(s, attempts, end)
	case s.State.Parked() && s.Job.Request.After != "":
		reason = waitreason.Group
	case s.State.Parked():
		reason = waitreason.Order
	case s.State.DueAt != 0:
		_, _, reason = scheduledWait(s.Job, attempts)
	}
	v.WaitReason = reason.String()
	if v.Phase != Waiting && len(attempts) > 0 {
		v.Backend = cmp.Or(attempts[len(attempts)-1].Member, s.Job.Lane().Host())
	}
	return v
}

// longestReason returns the main reason of the waits before each attempt, and of the wait between the last one and end.
func longestReason(s job.Snapshot, attempts []job.Attempt, end int64) waitreason.Reason {
	var tally waitreason.Tally
	addWait := func(after []job.Attempt, until int64, inQueue waitreason.Reason) {
		from, scheduled, reason := scheduledWait(s.Job, after)
		tally.Add(reason, min(scheduled, until-from))
		tally.Add(inQueue, until-from-scheduled)
	}
	for i := range attempts {
		addWait(attempts[:i], attempts[i].StartedAt, attempts[i].WaitReason)
	}
	addWait(attempts, end, s.State.WaitReason)
	return tally.Main()
}
