// Package runner has the two implementations of queue.Runner. When a queue grants a permit, its runner reserves memory and
// makes one attempt: Jobs sends a job to its target, and Webhooks delivers a result to its receiver.
package runner

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// Jobs runs the attempts of the job queue.
type Jobs struct {
	// Attempts is the context of all attempts. Cancelling it aborts those in flight.
	Attempts context.Context
	// Memory is the memory budget for large response bodies.
	Memory *dispatch.Room
	Worker *worker.Worker
}

// Run implements queue.Runner.
func (j *Jobs) Run(_ context.Context, permit *queue.Turn) queue.Verdict {
	lease := j.Memory.Lease(j.Attempts)
	defer lease.End()
	return j.Worker.Run(lease, permit)
}

// RunWeb makes an attempt of a web request on the caller's goroutine.
func (j *Jobs) RunWeb(permit *queue.Turn, client worker.WebClient) (worker.Answer, queue.Verdict) {
	lease := j.Memory.Lease(j.Attempts)
	defer lease.End()
	return j.Worker.RunWeb(lease, permit, client)
}
