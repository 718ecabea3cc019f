// Package ordering runs one user's jobs with the same order key one at a time, in the order of acceptance.
//
// Only a key's first unfinished job, its current job, is in a tenant queue, so packages queue and pace need no notion of order. The
// others are parked in the store. A Sequencer keeps a small record for each key with unfinished jobs, and nothing for each job.
//
// The release of a job is a write of its own, which follows once its predecessor's outcome is durable. A crash in between leaves a
// key whose first job is parked, and the next process releases it.
package ordering

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that a Sequencer uses.
type Store interface {
	store.Orderer
	store.Getter
}

// Scheduler owns the delayed jobs. *agenda.Agenda implements it.
type Scheduler interface {
	// Unpark moves a parked job into its tenant queue. It returns store.ErrStale if something else is moving the job.
	Unpark(ctx context.Context, j *job.Job) error
	Wake(at time.Time)
}

// Peers extends the order to the jobs and copies outside this node's store. After a false, the Sequencer asks again within a second,
// unless MayStart has called Watch.
type Peers interface {
	// MayAccept is called before a new job gets its number. It returns the key's jobs on other nodes, or a fault.
	// If a node cannot report its jobs, MayAccept may instead set j.OrderHeld and a LastSeq above their numbers.
	MayAccept(ctx context.Context, j *job.Job) (elsewhere Span, err error)
	// MayAdvance reports whether the outcomes of a key's jobs that have ended here are as durable as their acceptance.
	MayAdvance(ctx context.Context, key job.OrderHash, ended []job.ID) bool
	// MayStart reports whether the first job of a key on this node may be released, and otherwise the job that it waits for.
	MayStart(ctx context.Context, first store.OrderEntry) (waitsFor job.ID, ok bool)
}

// Span summarizes unfinished jobs of an order key.
type Span struct {
	Jobs int
	// LastSeq is the highest job.Job.OrderSeq so far, and ExecuteAfter the latest execute_after.
	LastSeq      uint64
	ExecuteAfter int64
}

func (s *Span) extend(seq uint64, executeAfter int64) {
	s.LastSeq, s.ExecuteAfter = max(s.LastSeq, seq), max(s.ExecuteAfter, executeAfter)
}

// Config configures a Sequencer.
type Config struct {
	NodeID    string
	Store     Store
	Scheduler Scheduler
	// Peers is nil on a single node. It must not change after the first Reserve or Run.
	Peers Peers
	// Admit returns a fault if the backlog of a job's target has no room for it. It may be nil.
	Admit func(j *job.Job) error
	// Draining reports whether the node is shutting down. Parked jobs then stay parked.
	Draining func() bool
	// QueuedTTL is how long a job without execute_before may wait after the delays and retries of the jobs ahead of it.
	QueuedTTL time.Duration
	Logger    *slog.Logger
}

// Sequencer numbers the jobs of each order key and releases them in turn. It is safe for concurrent use.
type Sequencer struct {
	Config
	failures *ratelog.Alarm
	newWatch chan struct{} // holds a token after watches has grown

	mu      sync.Mutex // guards the fields below, and every keyState
	keys    map[job.OrderHash]*keyState
	movedAt time.Time // of the last call of Changed
	changes changeLog
	watches map[holder]*watch
	// Keys that may wait for another node come in thousands. They advance in the background, with workers of their own.
	foreground, background workQueue
}

// keyState describes an order key with unfinished jobs. Its Span includes the jobs that are being inserted.
type keyState struct {
	Span
	hash      job.OrderHash
	firstSeq  uint64   // no job is earlier, so a read skips the deleted entries before it
	inserting []uint64 // the numbers of the jobs that are being inserted, in order
	ended     []job.ID // the jobs that await Peers.MayAdvance
	// executeBefore is the latest execute_before of the jobs that this process has accepted or made current.
	executeBefore int64
	// accepting and finishing count the calls of Reserve and Finishing that are not done.
	accepting, finishing int

	current    job.ID // zero between the end of a job and the release of the next
	releasedAt int64  // when current was unparked, in Unix ms; 0 if this process has not done so
	waitsFor   job.ID // from Peers.MayStart

	retry *time.Timer
	pause time.Duration // of retry; 0 after a success

	advancing bool // the key is in a workQueue, or advance is running
	again     bool // the key was woken since advance last read it
	moved     bool // jobs have arrived or left, so Jobs and firstSeq are out of date
	watching  bool // the latest advance has called Watch
	awaited   bool // a peer may watch the key
}

// New returns a sequencer.
func New(c Config) *Sequencer {
	return &Sequencer{
		Config: c, failures: ratelog.NewAlarm(c.Logger, "releasing an ordered job failed"),
		newWatch: make(chan struct{}, 1), keys: make(map[job.OrderHash]*keyState), watches: make(map[holder]*watch),
		foreground: workQueue{signal: make(chan struct{}, 1)}, background: workQueue{signal: make(chan struct{}, 1)},
		changes: changeLog{next: time.Now().UnixNano(), grown: make(chan struct{})},
	}
}

// Recover reads the order keys of the previous process. It must finish before the first Reserve.
func (s *Sequencer) Recover(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e, err := range s.Store.AllOrdered(ctx) {
		if err != nil {
			return err
		}
		s.track(e).Jobs++
	}
	return nil
}

// track wakes the key of a job that has not come through Reserve.
func (s *Sequencer) track(e store.OrderEntry) *keyState {
	k := s.key(e.Key)
	k.extend(e.Seq, e.ExecuteAfter)
	s.wakeIn(&s.background, k)
	return k
}

func (s *Sequencer) key(hash job.OrderHash) *keyState {
	k := s.keys[hash]
	if k == nil {
		k = &keyState{hash: hash}
		s.keys[hash] = k
	}
	return k
}

// Reserve puts a new job at the end of its order key. It sets the job's OrderSeq and may extend its Deadline, and reports whether the
// job must be stored as parked. The caller must call done once the job is stored or rejected. Errors are faults.
//
// Concurrent inserts of one key share a commit. They may complete in any order, so no job is released past an insert in progress.
func (s *Sequencer) Reserve(ctx context.Context, j *job.Job) (parked bool, done func(stored bool), err error) {
	var k *keyState
	hash := j.Request.OrderHash()
	s.update(func() {
		k = s.key(hash)
		k.accepting++
	})
	var elsewhere Span
	if s.Peers != nil {
		elsewhere, err = s.Peers.MayAccept(ctx, j)
	}
	ticket := bulk.TicketOf(ctx)
	if err = cmp.Or(err, ticket.Enter(bulk.Number)); err == nil {
		parked, err = s.number(k, j, elsewhere)
		ticket.Leave(bulk.Number)
	}
	if err == nil && !parked && s.Peers != nil {
		parked = !s.mayStartNow(ctx, k, j)
	}
	err = cmp.Or(err, ticket.Enter(bulk.Admit))
	if err == nil && parked && elsewhere.Jobs == 0 && !ticket.FollowsPending() {
		err = s.admitParked(k, j)
	}
	if err != nil {
		s.accepted(k, j, false)
		return false, nil, err
	}
	return parked, func(stored bool) { s.accepted(k, j, stored) }, nil
}

func (s *Sequencer) number(k *keyState, j *job.Job, elsewhere Span) (parked bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if jobs := k.Jobs + elsewhere.Jobs; jobs >= job.MaxJobsPerOrderKey {
		return false, errKeyFull(j, jobs)
	}
	busy := k.LastSeq != 0
	k.extend(elsewhere.LastSeq, elsewhere.ExecuteAfter)
	// The clock keeps the numbers rising after a key was forgotten.
	j.OrderSeq = max(k.LastSeq+1, uint64(max(time.Now().UnixMicro(), 0)))
	if j.Request.ExecuteBefore == 0 {
		j.Deadline = s.defaultDeadline(k, j, k.Jobs+elsewhere.Jobs)
	}
	k.Jobs++
	k.executeBefore = max(k.executeBefore, j.Request.ExecuteBefore)
	k.extend(j.OrderSeq, j.Request.ExecuteAfter)
	k.inserting = append(k.inserting, j.OrderSeq)
	if !busy {
		k.firstSeq = j.OrderSeq
	}
	if parked = busy || elsewhere.Jobs > 0 || j.OrderHeld; !parked {
		k.current = j.ID
	}
	return parked, nil
}

// maxOrderWait limits how far the jobs ahead move a default deadline.
const maxOrderWait = 365 * 24 * time.Hour

// defaultDeadline returns a deadline that leaves a job QueuedTTL even if each job ahead is retried for as long as it
// may. A stored deadline cannot move, so the worker ends the retries of a job whose turn comes sooner. The caller holds
// s.mu.
func (s *Sequencer) defaultDeadline(k *keyState, j *job.Job, ahead int) int64 {
	ttl := s.QueuedTTL.Milliseconds()
	deadline := max(j.Deadline, k.ExecuteAfter+ttl)
	if ahead == 0 {
		return deadline
	}
	extended := max(deadline, k.executeBefore+ttl) + int64(ahead)*ttl
	return min(extended, deadline+maxOrderWait.Milliseconds())
}

// mayStartNow makes the checks of release for a new job that is the first of its key here. The job can then join its queue like any
// other, and counts against the backlog limit at once. Peers already see it, because it has its number.
func (s *Sequencer) mayStartNow(ctx context.Context, k *keyState, j *job.Job) bool {
	began := time.Now()
	_, ok := s.Peers.MayStart(ctx, store.OrderEntryOf(j))
	s.mu.Lock()
	defer s.mu.Unlock()
	if ok && s.movedAt.Before(began) { // a job that has just arrived may be an earlier one
		return true
	}
	k.clearCurrent(j.ID)
	return false
}

// admitParked applies the backlog limit to a parked job that follows no stored job, and so has no place in the backlog to inherit.
func (s *Sequencer) admitParked(k *keyState, j *job.Job) error {
	var follows bool
	s.update(func() { follows = k.Jobs > len(k.inserting) })
	delayed := j.Request.ExecuteAfter > j.CreatedAt
	if follows || delayed || s.Admit == nil {
		return nil
	}
	return s.Admit(j)
}

func errKeyFull(j *job.Job, jobs int) error {
	err := fault.New(fault.Overloaded, "order_key %q must have at most %d unfinished jobs", j.Request.OrderKey, job.MaxJobsPerOrderKey)
	err.Limit = &fault.Limit{Reason: "order_key_backlog", Limit: job.MaxJobsPerOrderKey, Current: int64(jobs)}
	return err
}

func (s *Sequencer) accepted(k *keyState, j *job.Job, stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.accepting--
	k.inserting = slices.DeleteFunc(k.inserting, func(seq uint64) bool { return seq == j.OrderSeq })
	if !stored && j.OrderSeq != 0 {
		k.Jobs--
		k.clearCurrent(j.ID)
	}
	if k.current.IsZero() {
		s.wake(k)
	}
}

func (k *keyState) clearCurrent(id job.ID) {
	if k.current == id {
		k.current, k.releasedAt = job.ID{}, 0
	}
}

// Finishing must be called before the store ends a job with an order key, and done after that write and Finished. The key does not
// advance meanwhile, because the store shows the end before it is durable.
func (s *Sequencer) Finishing(j *job.Job) (done func()) {
	hash := j.Request.OrderHash()
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.key(hash)
	k.finishing++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		k.finishing--
		s.wake(k)
	}
}

// Finished must be called after the store has ended a job with an order key. It does not block.
func (s *Sequencer) Finished(j *job.Job) {
	hash := j.Request.OrderHash()
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.key(hash)
	k.Jobs = max(k.Jobs-1, 0)
	k.clearCurrent(j.ID)
	s.changes.add(k)
	if s.Peers != nil {
		k.ended = append(k.ended, j.ID)
	}
	if k.finishing == 0 {
		s.wake(k)
	}
}

// Changed must be called after a job with an order key has come from another node, or has gone to one. It does not block.
func (s *Sequencer) Changed(j *job.Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.track(store.OrderEntryOf(j))
	k.moved, s.movedAt = true, time.Now()
	s.changes.add(k)
	k.clearCurrent(j.ID)
}

// Status describes an order key on this node.
type Status struct {
	Span
	// Current is the job that the parked jobs wait for. It is zero between two jobs.
	Current job.ID
	// ReleasedAt is when Current was unparked, in Unix ms, or 0.
	ReleasedAt int64
}

// Status reports false for a key that has no unfinished job, no submission in progress and no unconfirmed outcome.
func (s *Sequencer) Status(hash job.OrderHash) (Status, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k, ok := s.keys[hash]
	if !ok {
		return Status{}, false
	}
	return Status{Span: k.Span, Current: cmp.Or(k.waitsFor, k.current), ReleasedAt: k.releasedAt}, true
}
