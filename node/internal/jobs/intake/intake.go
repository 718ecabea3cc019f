// Package intake turns a request into a durable, queued job, exactly once. It is neither the HTTP handler nor the admission rules:
// those are packages api and admit.
//
// A request with a known idempotency key returns the existing job, even while the node rejects new ones. A new job passes
// admission control, reserves its queue position, claims its key in the shared idempotency store if there is one, is stored,
// and is enqueued, in that order. A rejected job leaves nothing behind, and a job that could not be stored is never
// acknowledged. A job that is likely to start immediately is stored together with its first attempt, which saves one write. The
// package does not depend on HTTP.
package intake

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that Intake uses.
type Store interface {
	Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error)
	InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error)
	Join(ctx context.Context, id job.ID) error
	Find(ctx context.Context, key job.KeyHash) (store.Holder, error)
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Owe(ctx context.Context, id job.ID) (job.Entry, error)
}

// Calls is the queue that new jobs join. *queue.Queue implements it.
type Calls interface {
	// Join reserves a queue position for a job that is about to be stored, and returns the load including that job.
	Join(lane job.Lane, id job.ID) (*queue.Place, queue.Load)
	// Direct reserves a direct attempt and returns the load including it. The reservation is nil if no direct attempt is
	// possible now. The only error is queue.ErrHostBusy.
	Direct(lane job.Lane, id job.ID, awaited *hostlimit.Ticket) (*queue.Place, queue.Load, error)
}

// Deliveries is the queue of pending webhook deliveries. *queue.Queue implements it.
type Deliveries interface {
	// Reserve reserves a queue position for a delivery that is about to be stored.
	Reserve(lane job.Lane, id job.ID) *queue.Place
}

// Admission decides which new jobs are accepted. Its rejections are *fault.Error values.
type Admission interface {
	// Admit returns nil if the node has the resources for a job of the given size.
	Admit(bytes int64) error
	// Forgo returns bytes that Admit counted for a job that was then not stored.
	Forgo(bytes int64)
	// AdmitUser returns nil if the request's user may submit another job.
	AdmitUser(r *job.Request) error
	// AdmitDirect reports whether a job may use the direct attempt that it reserved. The target's backlog in l consists only of
	// direct attempts.
	AdmitDirect(l queue.Load) bool
	// AdmitJoined returns a nil error if a job may keep its reserved queue position. pressure is how close the target is to its
	// backlog limit, from 0 to 1.
	AdmitJoined(l queue.Load) (pressure float64, err error)
}

// Load is a target's backlog at the time of a submission. It includes the submitted job only if that job was admitted.
type Load struct {
	ActiveQueues    int     // the target's tenant queues with unfinished jobs
	UpstreamBacklog int     // unfinished jobs of the target
	QueueBacklog    int     // unfinished jobs of the tenant queue
	Pressure        float64 // 0..1
}

// without returns the load with the rejected job subtracted.
func (l Load) without() Load {
	if l.QueueBacklog == 1 {
		l.ActiveQueues--
	}
	l.UpstreamBacklog--
	l.QueueBacklog--
	return l
}

// Config configures an Intake.
type Config struct {
	Store      Store
	Calls      Calls
	Deliveries Deliveries
	Admission  Admission
	// AdmitJob, if not nil, replaces Admission.Admit.
	AdmitJob func(userID string, bytes int64, endsWithClient bool) error
	// AdmitWeb, if not nil, does the same for a web request.
	AdmitWeb func() error
	// FindWeb, if not nil, returns a web request that is in no store.
	FindWeb func(job.ID) (_ job.Snapshot, found bool)
	// Delayer stores delayed jobs, and Delayed counts them. If both are nil, delayed jobs are rejected.
	Delayer store.Delayer
	Delayed *atomic.Int64
	// ReserveOrder numbers a job that has an order key, and reports whether it must be parked. Its errors are faults. The Intake calls
	// done once the job is stored or rejected. If ReserveOrder is nil, such jobs are rejected.
	ReserveOrder func(ctx context.Context, j *job.Job) (parked bool, done func(stored bool), err error)
	// Groups is nil if the store has no index of groups. Jobs that name one are then rejected.
	Groups Groups
	// Record is store.Transitions.Record. Redrive uses it to set State.RedrivenAs where no insert has. It may be nil.
	Record func(ctx context.Context, id job.ID, next job.State) error
	// Sync is store.Store.Sync. If it is nil, a power cut may lose what Record has written.
	Sync func(ctx context.Context) error
	// Reran is called for each stored rerun that has its original's key, if Region is nil. It may be nil.
	Reran func(j *job.Job)
	// Region is the shared idempotency store, which knows the keys of other nodes. If it is nil, only this node's keys are
	// checked.
	Region Region
	// Repeated reports what stored operations have done to the job that has a request's key. It may be nil.
	Repeated func(ctx context.Context, r *job.Request, id job.ID) (cancelled, deleted bool)
	// Copies is nil unless Store replicates its jobs. With CopiesInValkey, a new copy is checked against all nodes' keys.
	Copies         Copies
	CopiesInValkey bool
	// FindOnPeers returns the job that has a request's key on another cluster member, or nil. Its errors are faults, which may
	// wrap ErrKeyUnknown. The Intake calls done once the job is stored or rejected. FindOnPeers may be nil.
	FindOnPeers func(ctx context.Context, r *job.Request) (found *Remote, done func(), err error)
	// FindInRegions returns the job that has a request's key in another region, or nil. It may be nil.
	FindInRegions func(ctx context.Context, r *job.Request) *Remote
	// Shared reports whether a job goes into the target's shared queue instead of a queue for its tenant. isolate is
	// Submission.Isolate. If Shared is nil, every tenant has its own queue.
	Shared func(target string, isolate bool) bool
	// Check returns a fault if a request with a new key must be rejected. It runs before admission control, and may be nil.
	Check func(ctx context.Context, r *job.Request) error
	// Trace returns the trace context to store with a job that is submitted under ctx. It is nil if tracing is off.
	Trace func(ctx context.Context) *job.TraceContext
	// Draining reports whether the node is shutting down.
	Draining func() bool
	// Inserted is called with the duration of each successful insert. It may be nil.
	Inserted func(took time.Duration)
	// Queued is called for each new job once it is stored, and before it can start. It may be nil and must not block.
	Queued func(j *job.Job)
	// Wake is called with each new job's deadline, so that the scheduler wakes in time.
	Wake func(at time.Time)
	IDs  job.IDs
	// QueuedTTL is how long a job without execute_before may wait once it is due.
	QueuedTTL time.Duration
	// Strict rejects a request that reuses an idempotency key with a different payload.
	Strict bool
}

// Intake accepts jobs. It is safe for concurrent use.
type Intake struct {
	Config
	// redelivering holds the IDs of jobs with a Redeliver call in progress. The queue allows only one reservation per job at a
	// time.
	redelivering sync.Map
	full         diskFullBackoff
	accepted     atomic.Int64
	sequence     idSequence
}

// New returns an intake.
func New(c Config) *Intake { return &Intake{Config: c} }

// Accepted returns the number of new jobs that the intake has stored.
func (in *Intake) Accepted() int64 { return in.accepted.Load() }

// Submit accepts a request as a new job, or returns the job that already has its idempotency key. Its errors are faults of kind
// Draining, Overloaded, Mismatch (strict mode and a different payload, or Check) or Unavailable (the store cannot write now, or
// it is unknown whether another node has the key).
func (in *Intake) Submit(ctx context.Context, s Submission) (Receipt, error) {
	submit := in.submit
	if s.Durability == store.Replicated {
		submit = in.submitReplicated
	}
	got, err := submit(ctx, s)
	if err != nil || !got.Duplicate {
		return got, err
	}
	return in.afterOperations(ctx, s.Request, got)
}

func (in *Intake) submit(ctx context.Context, s Submission) (Receipt, error) {
	var draining error
	if bulk.TicketOf(ctx) == nil { // a pipeline is checked as a whole, so that all of it can go to another member
		draining = in.checkDraining()
	}
	mayJoin := s.Request.Route != "" && s.Request.Relayed && !s.Request.Attached // a call in flight may outlast the drain's start by minutes
	if draining != nil && !mayJoin {
		return Receipt{}, draining
	}
	if s.Request.Attached { // its key is random, so no job has it
		return in.checkAndAccept(ctx, s)
	}
	holder, err := store.FindKey(ctx, in.Store, s.Request.Key())
	switch {
	case err == nil && holder.Blocks(s.Request):
		return in.duplicate(ctx, s.Request, holder)
	case draining != nil:
		return Receipt{}, draining
	case err != nil && !errors.Is(err, store.ErrNotFound):
		return Receipt{}, storeFault(err)
	}
	elsewhere := in.findInRegions(ctx, s) // before the peers, to which the job may be moving
	if elsewhere != nil && elsewhere.SilentRegion == "" {
		got, err := in.peerDuplicate(ctx, s.Request, elsewhere)
		got.endedElsewhere = got.Status.Ended()
		return got, err
	}
	if in.FindOnPeers != nil {
		found, done, err := in.FindOnPeers(ctx, s.Request)
		defer done()
		switch {
		case errors.Is(err, ErrKeyUnknown) && (in.canAskValkey() || s.Request.Ordered()):
			s.peerSilent = err
		case err != nil:
			return Receipt{}, err
		case found != nil:
			return in.peerDuplicate(ctx, s.Request, found)
		}
	}
	if elsewhere != nil {
		return in.remoteDuplicate(s.Request, elsewhere)
	}
	return in.checkAndAccept(ctx, s)
}

// checkAndAccept submits a request whose key no job was found to have.
func (in *Intake) checkAndAccept(ctx context.Context, s Submission) (Receipt, error) {
	if in.Check != nil {
		if err := in.Check(ctx, s.Request); err != nil {
			return Receipt{}, err
		}
	}
	got, err := in.accept(ctx, s)
	rerouted := s.Reroutable && errors.Is(err, ErrNotDirect)
	if rerouted && s.peerSilent != nil { // another region would run the peer's job again
		err = s.peerSilent
	}
	if rerouted || notAdmitted(err) {
		bulk.TicketOf(ctx).End(true)
		return in.findAfterRejection(ctx, s.Request, got, err)
	}
	return got, err
}

// checkDraining returns a fault if the node is shutting down.
func (in *Intake) checkDraining() error {
	if in.Draining() {
		return fault.New(fault.Draining, "the node is draining")
	}
	return nil
}

func (in *Intake) admit(userID string, bytes int64, endsWithClient bool) error {
	if in.AdmitJob != nil {
		return in.AdmitJob(userID, bytes, endsWithClient)
	}
	return in.Admission.Admit(bytes)
}

// accept stores and queues a new job.
func (in *Intake) accept(ctx context.Context, s Submission) (Receipt, error) {
	ticket := bulk.TicketOf(ctx)
	if err := ticket.Enter(bulk.Identify); err != nil {
		return Receipt{}, err
	}
	bytes, stored := size(s.Request), false
	if err := in.admit(s.Request.UserID, bytes, s.Request.Attached && s.rerun == nil); err != nil {
		return Receipt{}, err
	}
	defer func() {
		if !stored {
			in.Admission.Forgo(bytes)
		}
	}()
	j, err := in.newJob(ctx, s)
	if err != nil {
		return Receipt{}, err
	}
	ticket.Leave(bulk.Identify)
	var got Receipt
	switch {
	case j.Request.NamesGroup():
		got, stored, err = in.acceptGrouped(ctx, s, j)
	case j.Request.Ordered():
		got, stored, err = in.acceptOrdered(ctx, s, j)
	default:
		got, stored, err = in.acceptJob(ctx, s, j)
	}
	return got, err
}

// acceptJob stores a job that waits for no other, and reports whether the job is in the store.
func (in *Intake) acceptJob(ctx context.Context, s Submission, j *job.Job) (_ Receipt, stored bool, _ error) {
	if j.Request.ExecuteAfter > j.CreatedAt {
		return in.acceptDelayed(ctx, s, j, j.Request.ExecuteAfter)
	}
	ticket := bulk.TicketOf(ctx)
	if err := ticket.Enter(bulk.Admit); err != nil {
		return Receipt{}, false, err
	}
	place, load, err := in.reserve(s, j)
	if place != nil {
		defer place.Cancel() // does nothing once the job is started or enqueued
	}
	if err != nil {
		return Receipt{Load: load}, false, err
	}
	held := &job.Snapshot{Job: j}
	if ticket == nil && storeAsStarted(j, place) { // in a pipeline, earlier jobs have yet to be enqueued
		held.State = j.Begun()
	}
	if r, err := in.prepareInsert(ctx, s, held); err != nil {
		return Receipt{}, false, err
	} else if r != nil {
		got, err := in.remoteDuplicate(s.Request, r)
		return got, false, err
	}
	done, stored, err := in.insertUnique(ctx, held, s)
	in.resolveClaim(ctx, j, stored, err)
	if stored {
		_ = ticket.Enter(bulk.Enqueue) // the error needs an earlier job that failed after its insert, and so runs too
	}
	direct := stored && in.startOrEnqueue(ctx, s, held, place, done.Entry)
	if stored && !direct && !j.DirectOnly {
		in.Keep(j)
	}
	switch {
	case err != nil:
		return Receipt{}, stored, in.full.toFault(err)
	case done.Holder != nil:
		got, err := in.duplicate(ctx, s.Request, *done.Holder)
		return got, false, err
	case j.DirectOnly && !direct:
		in.Void(ctx, j)
		return Receipt{}, stored, ErrNotDirect
	}
	in.full.reset()
	return Receipt{
		ID: j.ID, Status: job.Queued, Durability: done.Durability, Direct: direct, Load: load, RedriveOf: j.RedriveOf,
	}, true, nil
}

func (in *Intake) newJob(ctx context.Context, s Submission) (*job.Job, error) {
	now, r := time.Now(), *s.Request
	if err := r.ResolveDelay(now); err != nil {
		return nil, err
	}
	id, err := in.sequence.next(in.IDs, now)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "")
	}
	deadline := r.ExecuteBefore
	if deadline == 0 {
		deadline = max(now.UnixMilli(), r.ExecuteAfter) + in.QueuedTTL.Milliseconds()
	}
	var trace *job.TraceContext
	if in.Trace != nil {
		trace = in.Trace(ctx)
	}
	j := &job.Job{
		ID: id, Request: r, CreatedAt: now.UnixMilli(), Deadline: deadline, Trace: trace,
		Shared: in.Shared != nil && in.Shared(r.Target(), s.Isolate),
	}
	if s.rerun != nil {
		j.RedriveOf, j.Inherited, j.Replaces = s.rerun.of, s.rerun.key, s.rerun.replaces
		j.Awaits = s.rerun.awaits
	}
	return j, nil
}
