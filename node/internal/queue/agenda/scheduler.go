// Package agenda is the scheduler. It queues retries and delayed jobs that are due, fails waiting jobs whose deadline has passed,
// and deletes finished jobs whose retention has expired. It does not pace or order the jobs that are ready to run: packages queue
// and pace do.
//
// The schedule is kept in the store, sorted by time. The scheduler holds only the time of its next poll, so it costs the same
// for ten jobs as for ten million, and a restart loses nothing.
package agenda

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that the scheduler uses.
type Store interface {
	Due(ctx context.Context, now time.Time, limit int) ([]store.Due, time.Time, error)
	Requeue(ctx context.Context, d store.Due) (job.Entry, error)
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Expire(ctx context.Context, now time.Time, limit int) (int, error)
}

// Line is a queue whose retries the scheduler manages. *queue.Queue implements it.
type Line interface {
	// Resume reserves a queue position for a job whose retry is due. The job is already counted in the backlog.
	Resume(lane job.Lane, id job.ID) *queue.Place
	// Withdraw removes the waiting job with entry e from its tenant queue. It returns false if the job is not waiting there.
	Withdraw(e job.Entry) bool
	// Gone removes a finished job from the backlog. The job must have been withdrawn or scheduled for a retry.
	Gone(lane job.Lane, id job.ID)
}

// Config configures an Agenda.
type Config struct {
	Store      Store
	Calls      Line
	Deliveries Line
	// Delayed counts the delayed jobs, which are not in the backlog of Calls. Reserve adds such a job to Calls when it is due. Both
	// are required if the store is a store.Delayer, and Delayed must be nil otherwise.
	Delayed *atomic.Int64
	Reserve func(lane job.Lane, id job.ID) *queue.Place
	// Fail finishes a job as failed because its deadline has passed.
	Fail func(ctx context.Context, s job.Snapshot) error
	// Overdue replaces job.Job.Expired, unless it is nil.
	Overdue func(j *job.Job, at time.Time) bool
	// Sweep is the interval at which expired jobs are deleted.
	Sweep  time.Duration
	Logger *slog.Logger
}

const (
	// dueBatch is the number of due items per store read, and expireBatch is the number of jobs per delete.
	dueBatch    = 256
	expireBatch = 128
	// expirePauseFactor is the pause between two delete batches, as a multiple of the time that the last batch took.
	expirePauseFactor = 3
	// maxParallel is the number of due items that are processed concurrently, so that their writes share a commit.
	maxParallel = 64
	// recheck is the delay before the scheduler retries a store error or an item that it could not process yet.
	recheck = time.Second
	// maxSleep caps the time between polls, so that the scheduler notices a jump of the clock.
	maxSleep = time.Minute
)

// Agenda is the scheduler for retries, deadlines and job expiry. It is safe for concurrent use, except that only one goroutine
// at a time may call Run.
type Agenda struct {
	Config
	// next is the latest time of Run's next poll, in Unix ms. Wake can move it earlier, and only Run moves it later.
	next atomic.Int64
	// signal holds a token after Wake has moved next earlier.
	signal chan struct{}
	// locked holds the IDs of the jobs that the scheduler or a cancellation is moving. See TryLock.
	locked sync.Map
}

// New returns a scheduler.
func New(c Config) *Agenda {
	return &Agenda{Config: c, signal: make(chan struct{}, 1)}
}

// Wake makes the scheduler poll the store no later than at.
func (a *Agenda) Wake(at time.Time) {
	if a.bringForward(at) {
		chans.Notify(a.signal)
	}
}

// bringForward moves the next poll to at if that is earlier, and reports whether it did.
func (a *Agenda) bringForward(at time.Time) bool {
	ms := at.UnixMilli()
	for {
		next := a.next.Load()
		if ms >= next {
			return false
		}
		if a.next.CompareAndSwap(next, ms) {
			return true
		}
	}
}

// Run processes due items and deletes expired jobs until ctx ends.
func (a *Agenda) Run(ctx context.Context) error {
	var sweeping sync.WaitGroup
	defer sweeping.Wait()
	sweeping.Go(func() { ctxtime.Every(ctx, a.Sweep, a.expire) })
	for ctx.Err() == nil {
		a.next.Store(time.Now().Add(maxSleep).UnixMilli())
		if next := a.poll(ctx); !next.IsZero() {
			a.bringForward(next)
		}
		a.sleep(ctx)
	}
	return nil
}

// sleep blocks until the next poll is due, Wake moves the poll earlier, or ctx ends.
func (a *Agenda) sleep(ctx context.Context) {
	chans.Poll(a.signal) // drop a stale token; next already has its time
	timer := time.NewTimer(min(time.Until(time.UnixMilli(a.next.Load())), maxSleep))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-a.signal:
	case <-timer.C:
	}
}

// poll processes the items that are due now. It returns the time of the next poll, or zero if nothing is scheduled.
func (a *Agenda) poll(ctx context.Context) time.Time {
	kept := 0 // items that could not be processed yet; the store returns them first again
	for {
		now := time.Now()
		limit := dueBatch + 2*kept // it grows fast, because each round reads the kept items again
		due, next, err := a.Store.Due(ctx, now, limit)
		if err != nil {
			a.logFailure("read", 1, err)
			return now.Add(recheck)
		}
		all := len(due) < limit
		done, failed := a.processAll(ctx, due)
		kept = len(due) - done
		switch again := now.Add(recheck); {
		case ctx.Err() != nil:
			return time.Time{}
		case !all && (done > 0 || failed == 0):
			continue
		case kept > 0 && (!all || next.IsZero() || next.After(again)):
			return again
		default:
			return next
		}
	}
}

// logFailure logs the failures of an operation, unless a shutdown caused them.
func (a *Agenda) logFailure(step string, failed int, err error) {
	if !errors.Is(err, store.ErrClosed) && !errors.Is(err, context.Canceled) {
		a.Logger.Error("scheduled work failed", "step", step, "count", failed, "error", err)
	}
}
