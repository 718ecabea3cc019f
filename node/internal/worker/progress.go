package worker

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// minExplainedWait is the shortest wait that gets a reason. A job that starts at once thus takes no lock of the queue.
const minExplainedWait = 50 * time.Millisecond

// waitReason returns the main reason of a job's wait in its queue, which ends now.
func (e *Ending) waitReason(j *job.Job, s *job.State, now time.Time) waitreason.Reason {
	since := progress.QueuedAt(j, s.Attempts)
	if e.WaitReason == nil || now.Sub(since) < minExplainedWait {
		return waitreason.None
	}
	return e.WaitReason(j, since)
}

// noteRequest updates run.open before each request. An attempt records only its last request, so the time at the members that it
// has left is part of its wait.
func (w *Worker) noteRequest(run *jobRun) {
	now, reason := time.Now(), run.open.WaitReason
	if run.firstSentAt.IsZero() {
		run.firstSentAt = now
		reason = w.Ending.waitReason(run.Job, &run.State, now)
	}
	queued := run.firstSentAt.Sub(progress.QueuedAt(run.Job, run.State.Attempts))
	if now.Sub(run.firstSentAt) > max(queued, minExplainedWait) {
		reason = waitreason.Failover
	}
	w.running.mu.Lock()
	defer w.running.mu.Unlock()
	run.open = job.Attempt{Number: run.State.Tried, StartedAt: now.UnixMilli(), WaitReason: reason}
	if run.member != nil {
		run.open.Member = run.member.ID
	}
}

// OpenAttempt returns the start of a job's attempt in flight. It is zero until the request is sent.
func (w *Worker) OpenAttempt(id job.ID) job.Attempt {
	w.running.mu.Lock()
	defer w.running.mu.Unlock()
	if run := w.running.runs[id]; run != nil {
		return run.open
	}
	return job.Attempt{}
}

// setWaitReason records why the attempt had to wait.
func (d *decision) setWaitReason(r waitreason.Reason) {
	d.attempt.WaitReason = r
	if d.end != nil {
		d.end.Last.WaitReason = r
	}
}
