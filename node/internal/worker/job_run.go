package worker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/sends"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// jobRun is one run of a job. It is the context of the steps that a cancellation cuts short: the waits before the request, and the
// request. Store writes do not use it, because a cancelled job must still record its outcome.
type jobRun struct {
	context.Context
	cancel  context.CancelFunc
	aborted atomic.Pointer[string] // the reason given to Worker.Abort; a shutdown does not set it
	isCall  atomic.Bool            // the job is the call of a route

	*runState // nil once the run has ended
}

// runState is what the steps of a run share. Passing its large values instead would double the stack of every request in flight.
// The run's goroutine owns it, and the next run reuses it.
type runState struct {
	turn *queue.Turn
	job.Snapshot
	billed    *job.Job        // the job as its usage is counted; set before the first request
	mode      mode            // set once the job is read
	member    *Member         // set for a pool job once its member is picked
	placement *placement.Call // set for a route's call to a pool
	leased    bool            // the run holds a slot of member
	sink      *sink.Attempt   // nil unless clients may wait for the response

	firstSentAt time.Time   // when the first request was sent
	open        job.Attempt // the start of the latest request; written under runningJobs.mu, for OpenAttempt

	// The latest request and what came of it.
	call     dispatch.Call
	outcome  dispatch.Outcome
	signal   pace.Signal
	feedback *pace.Signal // for the target, until the slot is released
	usage    pace.Usage
	request  calls.Request
	stalled  bool // the pool has ended the request, because its member had stalled

	uncharged bool // the attempt has found no server, and uses no retry
	held      bool // the job waits for its target, so the queue applies its backoff

	attemptSends sends.Count // see sends
}

// reason returns the reason for the cancellation, or "" if the job has not been cancelled.
func (r *jobRun) reason() string {
	if reason := r.aborted.Load(); reason != nil {
		return *reason
	}
	return ""
}

// sends returns the count of a web request, which covers all its attempts and nodes. Any other call has one for each attempt.
func (r *jobRun) sends() *sends.Count {
	if r.sink != nil && r.sink.Transfer.Sends != nil {
		return r.sink.Transfer.Sends
	}
	return &r.attemptSends
}

// repeats reports whether the request repeats one that failed at the same backend. A pool's retry may go to another member.
func (r *jobRun) repeats() bool { return r.member == nil && r.State.Retries() > 0 }
