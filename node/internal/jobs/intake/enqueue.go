package intake

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// reserve reserves a direct attempt or a queue position for a new job. A job that gets no direct attempt must pass the target's
// fair-share admission check.
func (in *Intake) reserve(s Submission, j *job.Job) (*queue.Place, Load, error) {
	if err := in.Admission.AdmitUser(s.Request); err != nil {
		return nil, Load{}, err
	}
	direct, err := in.reserveDirect(s, j)
	if direct != nil || (err != nil && s.AwaitsHost) {
		return direct, Load{}, err
	}
	if s.DirectOnly || s.Reroute != nil && s.Reroute() {
		return nil, Load{}, ErrNotDirect
	}
	j.Direct = s.Proxied
	place, joined := in.Calls.Join(j.Lane(), j.ID)
	load := Load{ActiveQueues: joined.ActiveLanes, UpstreamBacklog: joined.TargetBacklog, QueueBacklog: joined.LaneBacklog}
	if j.Request.BatchLine != nil { // its batch limits how many lines are queued
		return place, load, nil
	}
	if load.Pressure, err = in.Admission.AdmitJoined(joined); err != nil {
		load = load.without()
	}
	return place, load, err
}

// reserveDirect reserves a direct attempt. It returns nil if none was requested or none is available.
func (in *Intake) reserveDirect(s Submission, j *job.Job) (*queue.Place, error) {
	if s.Direct == nil {
		return nil, nil
	}
	place, load, err := in.Calls.Direct(j.Lane(), j.ID, s.HostTicket)
	if place == nil {
		return nil, err
	}
	if !in.Admission.AdmitDirect(load) {
		place.Cancel()
		return nil, nil
	}
	j.Direct, j.DirectOnly, j.Reroutable = true, s.DirectOnly, s.Reroutable
	return place, nil
}

// ErrNotDirect is returned for a DirectOnly submission that cannot get a direct attempt now. The job is not stored, or is
// removed again if it already was.
var ErrNotDirect = errors.New("intake: no direct attempt is possible now")

// storeAsStarted reports whether to store a job with its first attempt already started. That attempt counts even if the process
// dies before sending, so a job without retries is always stored as queued.
func storeAsStarted(j *job.Job, place *queue.Place) bool {
	mayStart := j.Request.MaxRetries != 0 && !j.Expired(time.Now())
	if j.Direct { // a store would record any attempt of such a job as direct
		return mayStart && place.IsDirect()
	}
	return mayStart && place.Expect()
}

// startOrEnqueue starts a stored job immediately if possible, and enqueues it otherwise. It reports whether the job got a
// direct attempt.
func (in *Intake) startOrEnqueue(ctx context.Context, s Submission, held *job.Snapshot, place *queue.Place, e job.Entry) (direct bool) {
	crashpoint.Reach(crashpoint.Stored)
	j := held.Job
	if s.Stored != nil {
		s.Stored(j)
	}
	defer in.Wake(time.UnixMilli(j.Deadline))
	meantToStart := j.Direct && place.IsDirect() || held.State.Open()
	mayStart := meantToStart && !j.Expired(time.Now())
	if mayStart && place.Start(e, held, s.Direct) {
		return j.Direct
	}
	if held.State.Open() && !in.undoStart(ctx, j.ID) {
		return false
	}
	place.Push(e, &job.Snapshot{Job: j})
	return false
}

// undoStartBackoff caps the delay between two tries of undoStart.
const undoStartBackoff = time.Second

// undoStart changes a job that was stored as started into a queued job. It returns false if the store has failed permanently,
// and the next process then recovers the job.
func (in *Intake) undoStart(ctx context.Context, id job.ID) bool {
	again := retry.New(retry.Config{Limit: undoStartBackoff, Final: func(err error) bool {
		return store.Final(err) || errors.Is(err, store.ErrFailed)
	}})
	whole := context.WithoutCancel(ctx)
	return again.Do(whole, "join", id, func() error { return store.TakeBack(whole, in.Store, id) }) == nil
}
