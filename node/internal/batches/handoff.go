package batches

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node that runs out of time in its shutdown may hand off a batch and keep some of the lines' jobs, finished or not. The next driver
// cannot see those jobs, and would pay for their lines again. It therefore waits for the node to return.

// patience is how long a driver waits. A handoff waits equally long for a peer that may have received jobs.
const patience = 10 * time.Minute

// awaitSubmitted notes in the progress which open lines have a job, before the driver stops.
func (d *driver) awaitSubmitted() {
	submitted := slices.Clone(d.Open)
	for _, n := range slices.Concat(d.missing, d.unseen) {
		if !d.awaits(n) {
			submitted.remove(n)
		}
	}
	d.Awaited = submitted
	d.extendWait()
}

// extendWait starts the wait again. A driver calls it for as long as a peer has a line, because that peer may stop too.
func (d *driver) extendWait() { d.AwaitUntil = time.Now().Add(patience).UnixMilli() }

// awaits reports whether a line whose job no node has returned must not be submitted yet.
func (d *driver) awaits(n int) bool {
	mayBeOnPeer := d.service.Peers != nil && d.Awaited.has(n)
	return mayBeOnPeer && time.Now().UnixMilli() < d.AwaitUntil && !d.stopped()
}

// leaving reports whether the driver must submit no lines, because those that it misses have gone to another region.
func (d *driver) leaving(ctx context.Context) bool {
	return d.service.Leaving != nil && d.service.Leaving(ctx, d.Owner.Route)
}

// RouteOf returns the name of the route of a call, a line or the header of a running batch. It returns "" for any other job.
func RouteOf(j *job.Job) string {
	var h header
	if isRunningHeader(j) && decode(j.Request.Body, &h) == nil {
		return h.Owner.Route
	}
	return j.Request.Route
}

// isRunningHeader reports whether a job is a delayed record, which only the header of a running batch is.
func isRunningHeader(j *job.Job) bool { return j.IsRecord() && j.Request.ExecuteAfter != 0 }
