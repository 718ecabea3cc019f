package node

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/progress"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// liveProgress returns what the queue and the worker have in memory about an unfinished job.
func (p *parts) liveProgress(j *job.Job) progress.Live {
	queued, _ := p.jobs.WaitReason(j.Lane(), j.ID, time.Now())
	return progress.Live{Attempt: p.jobRunner.Worker.OpenAttempt(j.ID), Queued: queued, WaitsFor: p.orderStatus(j).Current}
}

// longestWaitReason returns what has delayed a queued job the longest since the given time.
func (p *parts) longestWaitReason(j *job.Job, since time.Time) waitreason.Reason {
	if p.mostlyParked(j, since) {
		return waitreason.Order
	}
	_, longest := p.jobs.WaitReason(j.Lane(), j.ID, since)
	return longest
}
