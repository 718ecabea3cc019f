package cancellation

import (
	"context"
	"iter"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// oneJob is the store, the worker and the scheduler of a single job.
type oneJob struct {
	state                     job.State
	locked, permit, offered   bool // the scheduler has the job; it is about to start; a peer may have it
	aborted, synced, unlocked bool
}

func (o *oneJob) Get(context.Context, job.ID) (job.Snapshot, error) {
	return job.Snapshot{Job: &job.Job{}, State: o.state}, nil
}

func (o *oneJob) Offers(context.Context) iter.Seq2[store.Offered, error] {
	return func(yield func(store.Offered, error) bool) {
		if o.offered {
			yield(store.Offered{Job: &job.Job{}}, nil)
		}
	}
}

func (o *oneJob) Sync(context.Context) error { o.synced = true; return nil }
func (o *oneJob) Abort(job.ID, string) bool  { o.aborted = true; return o.state.Open() }
func (o *oneJob) TryLock(job.ID) bool        { return !o.locked }
func (o *oneJob) Unlock(job.ID)              { o.unlocked = true }

func (o *oneJob) Cancel(_ context.Context, s job.Snapshot, reason string) error {
	o.state, _ = s.State.Finish(job.End{Status: job.Failed, At: 1, Reason: reason})
	return nil
}

func (o *oneJob) Remove(_ job.Snapshot, finish func() error) (bool, error) {
	if o.permit {
		return false, nil
	}
	return true, finish()
}

func TestCancelWaitingEndsOnlyAJobThatWaits(t *testing.T) {
	running, _ := job.State{}.Begin(1)
	for name, tt := range map[string]struct {
		job       oneJob
		cancelled bool
	}{
		"waiting":          {cancelled: true},
		"running":          {job: oneJob{state: running}},
		"about to start":   {job: oneJob{permit: true}},
		"being scheduled":  {job: oneJob{locked: true}},
		"being handed off": {job: oneJob{offered: true}},
		"completed":        {job: oneJob{state: job.State{Status: job.Completed}}},
	} {
		o := &tt.job
		c := &Canceller{Store: o, Worker: o, Scheduler: o, Attempts: t.Context()}
		got, err := c.CancelWaiting(t.Context(), job.ID{})
		if o.offered && !fault.Is(err, fault.Unavailable) || !o.offered && err != nil {
			t.Errorf("%s: the error is %v", name, err)
		}
		if got.State.Cancelled() != tt.cancelled || o.state.Cancelled() != tt.cancelled {
			t.Errorf("%s: returned %+v, and stored %+v", name, got.State, o.state)
		}
		if o.aborted || o.synced || o.unlocked == o.locked {
			t.Errorf("%s: aborted %t, synced %t, unlocked %t", name, o.aborted, o.synced, o.unlocked)
		}
	}
}
