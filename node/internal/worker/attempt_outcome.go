package worker

import (
	"bytes"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Policy holds a node's settings for retry delays and result retention.
type Policy struct {
	BackoffMax     time.Duration // cap on the exponential back-off
	RetryAfterMax  time.Duration // cap on a target's Retry-After
	QueuedTTL      time.Duration // how long a job with an order key and without execute_before is retried
	CompletedTTL   time.Duration // how long a completed job is kept
	FailedTTL      time.Duration // how long a failed job is kept
	ResultMaxBytes int           // bytes of a response body that are stored
	// Overdue replaces job.Job.Expired, unless it is nil.
	Overdue func(j *job.Job, at time.Time) bool
}

// overdue reports whether a job has missed its deadline at a time.
func (p Policy) overdue(j *job.Job, at time.Time) bool {
	if p.Overdue == nil {
		return j.Expired(at)
	}
	return p.Overdue(j, at)
}

func (p Policy) retries() retry.Policy {
	return retry.Policy{BackoffMax: p.BackoffMax, RetryAfterMax: p.RetryAfterMax}
}

// decision is the consequence of an attempt: the job either finishes or is retried at a given time.
type decision struct {
	attempt job.Attempt
	state   job.State // the job's state, with the attempt still open
	end     *job.End  // nil if the job is retried
	payload []byte    // the full response body, if the result in end is truncated
	retryAt time.Time // when to retry
	reason  string    // why the attempt failed; empty if it did not

	now       time.Time       // when the attempt ended
	hint      pace.RetryAfter // what the target asked for
	private   bool            // the result keeps neither the headers nor the body of the response
	cancelled bool            // a cancellation ended the job
	held      bool            // the retry is free under hold_while_down
}

// schedule is retry.Policy.Next or retry.Policy.NextRelayed.
type schedule func(retry.Policy, job.Snapshot, bool, pace.RetryAfter, time.Time, float64) (job.State, time.Duration, bool)

// decide determines whether an attempt from the queue completes its job, fails it or leads to a retry. hint is the target's
// Retry-After, and jitter is uniform in [0,1).
//
// An attempt that the node cancelled during shutdown counts, but is no evidence about the target, so its retry is due
// immediately. If it was cancelled before anything was sent, the job is retried even if it has no attempts left.
func (p Policy) decide(next schedule, s job.Snapshot, out dispatch.Outcome, hint pace.RetryAfter, jitter float64) decision {
	d := newDecision(s, out, hint)
	unsuccessful := out.NoRetry || out.Retryable()
	if out.Class == "" && !unsuccessful {
		return p.completed(d, out)
	}
	state, wait, attemptsLeft := next(p.retries(), s, out.Throttled, hint, d.now, jitter)
	d.state = state
	unsent := out.Canceled() && !out.MaybeExecuted
	mayRetry := attemptsLeft && out.Retryable()
	if unsent || mayRetry {
		return p.retryOrFail(d.withReason(out), s, out, wait)
	}
	return p.failed(d.withReason(out), out)
}

// held returns a job to the queue without using a retry, because its target is down. The queue paces the attempts.
func (p Policy) held(s job.Snapshot, out dispatch.Outcome, hint pace.RetryAfter) decision {
	d := newDecision(s, out, hint).withReason(out)
	d.state.Uncharged++
	d.held = true
	return p.retryOrFail(d, s, out, hint.Or(0, p.RetryAfterMax))
}

// retryOrFail schedules the job's next attempt after wait. It fails the job instead if that would be past the job's deadline.
func (p Policy) retryOrFail(d decision, s job.Snapshot, out dispatch.Outcome, wait time.Duration) decision {
	if out.Canceled() {
		wait = 0
	}
	d.retryAt = d.now.Add(wait)
	if p.overdue(s.Job, d.retryAt) || p.exceedsTurn(s, d.retryAt) {
		d.reason = job.ReasonRetryWindow + ": " + d.reason
		return p.failed(d, out)
	}
	d.attempt.RetryWaitMS, d.attempt.Asked = wait.Milliseconds(), d.hint.OK && wait <= d.hint.Wait
	return d
}

// exceedsTurn reports whether a retry would keep an order key for more than QueuedTTL. The default deadline of such a
// job also covers the retries of the jobs ahead of it, which may not have needed them.
func (p Policy) exceedsTurn(s job.Snapshot, retryAt time.Time) bool {
	if r := &s.Job.Request; !r.Ordered() || r.ExecuteBefore != 0 {
		return false
	}
	for _, a := range s.State.Attempts {
		if a.Error != job.CrashedWorker { // another node may not know when such an attempt began
			return retryAt.Sub(time.UnixMilli(a.StartedAt)) >= p.QueuedTTL
		}
	}
	return false
}

// newDecision fills in the fields that all decisions share.
func newDecision(s job.Snapshot, out dispatch.Outcome, hint pace.RetryAfter) decision {
	return decision{
		now: out.StartedAt.Add(out.Took), state: s.State,
		attempt: job.Attempt{
			Number: s.State.Tried, StartedAt: out.StartedAt.UnixMilli(), DurationMS: out.Took.Milliseconds(),
			Status: out.Status, Error: out.Class, MaybeExecuted: out.MaybeExecuted, RetryAfter: strings.Clone(hint.Raw),
		},
		hint: hint, private: s.Job.Request.Call.IsAtPort(),
	}
}

// withReason records why the attempt failed.
func (d decision) withReason(out dispatch.Outcome) decision {
	d.reason = truncateReason(out.Reason())
	if out.Canceled() {
		d.attempt.Error, d.reason = job.CrashedWorker, string(job.CrashedWorker)
	}
	return d
}

// completed finishes the job as completed, with the response as its result.
func (p Policy) completed(d decision, out dispatch.Outcome) decision {
	d = p.ended(d, out)
	d.end.Status, d.end.Keep = job.Completed, p.CompletedTTL.Milliseconds()
	d.end.Result.ContentType = strings.Clone(out.Header.Get("Content-Type")) // cloned so that it does not keep all headers in memory
	return d
}

// failed finishes the job as failed, with the response as its result if there was one. It does not keep the content
// type.
func (p Policy) failed(d decision, out dispatch.Outcome) decision {
	d = p.ended(d, out)
	p.markFailed(d)
	return d
}

func (p Policy) markFailed(d decision) {
	d.end.Status, d.end.Keep, d.end.Reason = job.Failed, p.FailedTTL.Milliseconds(), d.reason
}

func (p Policy) ended(d decision, out dispatch.Outcome) decision {
	last := d.attempt // copied, because a pointer into d would keep all of d in memory
	d.end = &job.End{At: d.now.UnixMilli(), Last: &last}
	if out.Class != "" {
		return d
	}
	if d.private {
		d.end.Result = &job.Result{Status: out.Status, Truncated: len(out.Body) > 0, Partial: true}
		return d
	}
	kept, cut := job.Cut(out.Body, p.ResultMaxBytes)
	d.end.Result = &job.Result{Status: out.Status, Body: kept, Truncated: cut, Partial: out.Truncated, Headers: job.NewResponseHeaders(out.Header)}
	if cut {
		d.payload, d.end.Result.Length = out.Body, int64(len(out.Body))
		d.end.Result.Body = bytes.Clone(kept) // so that it does not keep the rest in memory
	}
	return d
}

// maxReason limits the stored error text, in bytes. The target can influence the text, and every view of the job includes it.
const maxReason = 500

func truncateReason(reason string) string {
	kept, _ := job.Cut([]byte(reason), maxReason)
	return string(kept)
}
