package worker

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/relay/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// Clients connects attempts to the clients that wait for their responses.
type Clients interface {
	// Begin returns the sink for an attempt that is about to be sent. If the job must not be sent, Begin returns nil and the
	// reason with which the job fails.
	Begin(j *job.Job) (_ *sink.Attempt, reason string)
	// End reports the outcome of an attempt for which Begin returned a sink, after the outcome is recorded. For a direct attempt,
	// the caller of Worker.Direct calls End.
	End(id job.ID, a Answer)
}

// Answer is the result of an attempt for which a client waits.
type Answer struct {
	dispatch.Outcome
	// Tried is set if there was an attempt. Otherwise the Outcome is zero.
	Tried bool
	// Attempt is the number of that attempt.
	Attempt int
	// Recorded is set if the store has the job's next state. Otherwise the node is stopping, and the next process knows only of the attempt.
	Recorded bool
	// Completed is set if the job is recorded as completed with this outcome. Otherwise it is queued or has failed.
	Completed bool
	// Rerouted is set if the job is recorded as left to another region.
	Rerouted bool
	// Cancelled is set if a cancellation has ended the job.
	Cancelled bool
	// RetryAt is when the job's next attempt is due, or zero if no retry is recorded.
	RetryAt time.Time
	// Usage is what the response to a relayed job has reported.
	Usage pace.Usage
}
