package batches

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// saveInterval is how often a driver saves its progress, looks for the lines on other nodes, and repeats what has failed.
	saveInterval = 500 * time.Millisecond
	// firstReviewTimeout is how long a starting node waits for its drivers, which may be waiting for a peer.
	firstReviewTimeout = 2 * time.Second
)

// errMoved means that the store no longer has the copy of the header that the driver has read.
var errMoved = errors.New("the batch has moved")

// driver runs one batch. Its goroutine owns the fields that have no comment about a lock.
type driver struct {
	service  *Service
	id       string
	wake     chan struct{}
	cancels  chan chan struct{} // takes a channel that the driver closes after a cancellation
	done     chan struct{}      // closed when the goroutine has ended
	reviewed chan struct{}      // receives a value after each review
	rejoined bool               // the header has entered the store again; guarded by Service.mu
	// abandoned makes a cancellation end the batch at once, without a result for each line.
	abandoned atomic.Bool

	mu       sync.Mutex // guards finished
	finished []int      // lines whose jobs have ended on this node

	*object
	input       *lineReader // nil until a line is needed
	unseen      []int       // open lines to look at, because their jobs are on other nodes or may have ended
	missing     []int       // open lines that need a job, in ascending order
	stale       []int       // open lines whose jobs go to another destination
	destination destination // as of the latest review
	absent      bool        // an awaited line is on no node that responds
	reviewedAt  time.Time
	countedAt   time.Time // when a line last finished
	problem     error     // what has failed since the progress was last saved
	problemLog  ratelog.Limiter
}

func newDriver(s *Service, id string) *driver {
	return &driver{
		service: s, id: id,
		wake: make(chan struct{}, 1), reviewed: make(chan struct{}, 1), cancels: make(chan chan struct{}), done: make(chan struct{}),
	}
}

// run drives the batch until it has ended or left the store, or ctx ends.
func (d *driver) run(ctx context.Context) {
	ticker := time.NewTicker(saveInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		err := d.load(ctx)
		if errors.Is(err, store.ErrNotFound) || err == nil && d.ended() {
			return
		}
		if err == nil {
			d.claimRoute()
			err = d.work(ctx, ticker.C)
		}
		if err != nil && !errors.Is(err, errMoved) && !errors.Is(err, store.ErrStale) {
			d.logProblem(ctx, err)
		}
		select {
		case <-ticker.C:
		case handled := <-d.cancels:
			close(handled)
		case <-ctx.Done():
		}
	}
}

func (d *driver) claimRoute() {
	if claim := d.service.ClaimRoute; claim != nil {
		claim(d.Owner.Route, time.UnixMilli(d.CreatedAt))
	}
}

// load reads the header and its saved progress. It fails with store.ErrStale while a handoff has offered the header to a peer.
func (d *driver) load(ctx context.Context) error {
	record, err := d.service.Records.byKey(ctx, headerKey(d.id))
	if err != nil {
		return err
	}
	if d.object, err = decodeObject(record); err != nil || d.ended() {
		return err
	}
	d.input, d.unseen, d.missing, d.reviewedAt, d.countedAt = nil, nil, nil, time.Time{}, time.Now()
	return d.service.Records.Record(ctx, record.Job.ID, record.State)
}

// work returns when the batch has ended, its progress cannot be saved or ctx ends. It repeats any other failed step at the next tick.
func (d *driver) work(ctx context.Context, ticks <-chan time.Time) error {
	for tick := true; ; {
		if tick {
			d.problem = d.review(ctx)
			chans.Notify(d.reviewed)
		}
		if d.problem == nil && !d.leaving(ctx) {
			d.problem = d.advance(ctx)
		}
		if d.problem == nil && len(d.Open) == 0 && (d.Next == d.Lines || d.stopped()) {
			return d.finish(ctx)
		}
		if tick {
			d.describe(ctx)
			if err := d.save(ctx); err != nil {
				return err
			}
		}
		select {
		case <-ticks:
			tick = true
		case <-d.wake:
			tick = false
		case handled := <-d.cancels:
			d.CancellingAt, tick = cmp.Or(d.CancellingAt, time.Now().UnixMilli()), true
			if d.abandoned.Load() {
				err := d.abandon(ctx)
				close(handled)
				return err
			}
			err := cmp.Or(d.save(ctx), d.service.Records.Sync(ctx))
			close(handled)
			if err != nil {
				return err
			}
		case <-ctx.Done():
			d.awaitSubmitted()
			return d.save(ctx)
		}
	}
}

// cancel has the driver cancel its batch, and waits until that is on disk or has failed. The header then shows the outcome.
func (d *driver) cancel(ctx context.Context) {
	handled := make(chan struct{})
	select {
	case d.cancels <- handled:
		<-handled
	case <-d.done:
	case <-ctx.Done():
	}
}

// stopped reports whether the batch opens no more lines.
func (d *driver) stopped() bool { return d.CancellingAt != 0 || time.Now().UnixMilli() >= d.Deadline }

// save stores the progress if it has changed.
func (d *driver) save(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	now, err := d.service.Records.Get(ctx, d.record.Job.ID)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return errMoved
	case err != nil:
		return err
	case now.Job.Moves != d.record.Job.Moves, now.State.Phase().Ended():
		return errMoved
	}
	state := &d.record.State
	if state.Progress = encode(&d.progress); bytes.Equal(state.Progress, now.State.Progress) {
		return nil
	}
	return d.service.Records.Record(ctx, now.Job.ID, *state)
}

// finish ends a batch that has no open line. The lines that it has not reached count as failed.
func (d *driver) finish(ctx context.Context) error {
	before := d.progress
	err := d.service.eachUnsent(ctx, d.object, func(r *result) error { return d.countResult(ctx, r) })
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil { // the batch must end, even if a node has been lost with its input
		d.logProblem(ctx, err)
		d.progress = before
		d.Failed = d.Lines - d.Completed
		d.Overdue = true
	}
	d.Limit, d.RPS, d.Waiting, d.Awaited = "", 0, "", nil
	d.record.State.Progress = encode(&d.progress)
	if err := d.service.Records.unpark(ctx, d.withoutCredentials(), Retention); err != nil {
		return err
	}
	d.service.Logger.InfoContext(ctx, "batch ended", "batch_id", d.id, "lines", d.Lines, "completed", d.Completed, "failed", d.Failed)
	chans.Notify(d.service.cleanupDue) // its input file may have been deleted
	return nil
}

func (d *driver) logProblem(ctx context.Context, err error) {
	if ctx.Err() != nil || fault.Is(err, fault.Draining) {
		return
	}
	if _, ok := d.problemLog.Allow(time.Minute); ok {
		d.service.Logger.WarnContext(ctx, "batch is delayed", "batch_id", d.id, "error", err)
	}
}
