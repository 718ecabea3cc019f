package replication

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// copyWait is how long a new job waits for a holder to respond to a batch, and again for each batchBytes of its size.
const copyWait = 300 * time.Millisecond

// inserter batches the copies of new jobs.
type inserter struct {
	writer
	wake chan struct{}
	// early holds the *newCopy of each job ID from CopyEarly until the insert.
	early sync.Map
	// sentAt is when the batch in flight was sent, or else when the oldest waiting copy arrived, in Unix ns.
	sentAt atomic.Int64
	// claimsApart is set once a script could not reach a claim's key, as in a Valkey Cluster.
	claimsApart atomic.Bool

	mu      sync.Mutex // guards the fields below
	waiting []*newCopy
	stopped bool
	busy    bool // copies are waiting or in flight
	// jobs and keys hold the inserts in progress. A job has the epoch in which its insert began, and a key's channel is closed when
	// its insert ends.
	jobs map[job.ID]int64
	keys map[job.KeyHash]chan struct{}
	// epoch is that of the next stamp, and stamped reports whether a stamp has it already.
	epoch   int64
	stamped bool
}

func (in *inserter) init() {
	in.name, in.wake, in.epoch = Inserter, make(chan struct{}, 1), 1
	in.jobs, in.keys = make(map[job.ID]int64), make(map[job.KeyHash]chan struct{})
}

// newCopy is the copy of a new job on its way to Valkey.
type newCopy struct {
	Write
	unlock  func()
	decides bool          // the job is stored only after the reply
	done    chan struct{} // closed after the reply; nil if the copy was not sent
	// The fields below may be read after done.
	outcome    Outcome // empty without a reply
	confirmed  bool    // Valkey has the copy
	replicated bool    // and will keep it
	refused    bool    // the copy is too large for Valkey
	duplicate  job.ID  // the job that has the idempotency key, or zero
}

func (c *newCopy) await() {
	if c.done != nil {
		<-c.done
	}
}

type demandKey struct{}

// DemandCopy returns a context under which an insert fails unless Valkey has checked its idempotency key and keeps its copy.
func (*Replicator) DemandCopy(ctx context.Context) context.Context {
	return context.WithValue(ctx, demandKey{}, true)
}

// insert copies a new job and calls local to store it.
//
// The two writes run side by side, unless the reply from Valkey decides whether the job may be stored at all. That is the case if
// the client demands a copy, or if a job outside the local store could have the idempotency key.
func (r *Replicator) insert(
	ctx context.Context, h store.Handed, d store.Durability, local func(store.Durability) (store.Inserted, error),
) (got store.Inserted, err error) {
	j, demanded := h.Job, d == store.Replicated || ctx.Value(demandKey{}) != nil
	switch size := len(j.Request.Body); {
	case demanded && size > maxBodyBytes:
		return store.Inserted{}, fault.New(fault.Invalid, `the durability "replicated" needs a body of at most %d bytes, got %d`, maxBodyBytes, size)
	case !isCopied(j):
		return local(d)
	case d == store.Replicated:
		d = store.Default
	}
	c := r.inserter.takeEarly(j.ID)
	if c == nil {
		var holder *store.Holder
		if c, holder, err = r.beginInsert(ctx, h, demanded, nil); c == nil {
			return store.Inserted{Holder: holder}, err
		}
	}
	var late bool
	defer func() {
		if late {
			go func() { c.await(); c.unlock() }() // no update may overtake the copy
			return
		}
		c.unlock()
		if err != nil {
			r.awaitDeletion(ctx, c)
		}
	}()
	if c.decides || demanded {
		if holder, err := r.awaitDecision(ctx, c, h, demanded); holder != nil || err != nil {
			return store.Inserted{Holder: holder}, err
		}
	}
	got, err = local(d)
	if !j.RedriveOf.IsZero() {
		r.Changed(ctx, []job.ID{j.RedriveOf}) // the insert has set its RedrivenAs, which prevents a second redrive
	}
	late = err == nil && got.Holder == nil && r.isLate(c)
	if late {
		r.markMissing(j.ID, true)
		return got, nil
	}
	c.await()
	switch {
	case err != nil:
		r.withdraw(c, h)
	case got.Holder != nil:
		r.markChanged(j.ID)
	case c.replicated:
		got.Durability = store.Replicated
	case !c.confirmed:
		r.markMissing(j.ID, true)
		err = r.Ready() // a superseded process never runs the job
	}
	return got, err
}

// awaitDecision waits for the reply to a copy that decides whether its job may be stored. It returns the job of which
// that is a duplicate, or nil.
func (r *Replicator) awaitDecision(ctx context.Context, c *newCopy, h store.Handed, demanded bool) (*store.Holder, error) {
	holder, err := r.awaitClaim(ctx, c, h.Job)
	if holder == nil && err == nil && demanded && !c.replicated {
		r.withdraw(c, h) // the copy may have arrived after all
		err = r.notReplicated(c.refused)
	}
	return holder, err
}

// isLate waits for the reply from a holder, and reports whether the job must be accepted without it. A member that
// hangs must not delay the clients of another.
func (r *Replicator) isLate(c *newCopy) bool {
	if r.shared != nil || c.done == nil || chans.Poll(c.done) {
		return false
	}
	waited := time.Since(time.Unix(0, r.inserter.sentAt.Load()))
	timer := time.NewTimer(copyWait*time.Duration(1+c.Size()/batchBytes) - waited)
	defer timer.Stop()
	select {
	case <-c.done:
		return false
	case <-timer.C:
		return true
	}
}

// awaitClaim waits for the reply to opClaim, and returns the job of which j is a duplicate, or nil. It sends the copy
// again to take the key from a job that does not exclude j: a rerun's original whose copy is in another node's name, or
// a job that holds the key only for its repeats.
func (r *Replicator) awaitClaim(ctx context.Context, c *newCopy, j *job.Job) (*store.Holder, error) {
	c.await()
	if c.duplicate.IsZero() {
		return nil, nil //nolint:nilnil // no job has the key
	}
	if !j.Supersedes(c.duplicate) {
		holder, err := r.shared.original(ctx, c.duplicate)
		if err != nil {
			return nil, err
		}
		deleted := holder.Gone != "" && r.node.Deleted != nil && r.node.Deleted(holder.ID)
		if holder.Excludes(j) && !deleted {
			return &holder, nil
		}
	}
	c.Op, c.Payload, c.outcome, c.duplicate = OpAdd, nil, "", job.ID{} // the intake has made any shared claim by now
	r.inserter.enqueue(c)
	c.await()
	return nil, nil //nolint:nilnil // as above
}

// awaitDeletion waits until the updater has deleted the copy of a job that was not stored. The caller then releases the job's claim.
// In the other order, a repeat that waits for that claim would find the copy, and then wait for a node that cannot store the job.
func (r *Replicator) awaitDeletion(ctx context.Context, c *newCopy) {
	if c.outcome == OutcomeOK {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		_ = r.copyChanged(ctx) // after an error, the job stays marked
	}
}

// beginInsert locks a job's idempotency key and queues its copy. claim is an argument of writeScript, and may be nil. The copy is nil
// after an error, or if a job in the local store has the key.
func (r *Replicator) beginInsert(ctx context.Context, h store.Handed, decides bool, claim []byte) (*newCopy, *store.Holder, error) {
	key := h.Job.Request.Key().Hash()
	unlock := r.inserter.lock(h.Job.ID, key)
	if err := r.Ready(); err != nil {
		unlock()
		return nil, nil, err
	}
	if h.Job.HasKey() { // a duplicate that has raced with the original must not get a copy
		holder, err := r.cfg.Local.Find(ctx, key)
		if !errors.Is(err, store.ErrNotFound) && (err != nil || holder.Excludes(h.Job)) {
			unlock()
			got, err := duplicateOf(holder, err)
			return nil, got.Holder, err
		}
	}
	shared := r.shared != nil
	c, op := &newCopy{unlock: unlock, decides: decides || shared && !r.lease.view.Load().alone()}, OpAdd
	if c.decides && shared {
		op = opClaim
	}
	if !r.state().reachable() {
		return c, nil, nil
	}
	if w, err := r.codec.encode(op, h, r.stamp()); err == nil { // the updater reports an error
		c.Write, c.Payload = w, claim
		r.inserter.enqueue(c)
	}
	return c, nil, nil
}

func duplicateOf(h store.Holder, err error) (store.Inserted, error) {
	if err != nil {
		return store.Inserted{}, err
	}
	return store.Inserted{Holder: &h}, nil
}

// notReplicated returns the fault for a request that demands a copy and cannot get one.
func (r *Replicator) notReplicated(refused bool) error {
	why := r.place.Name() + " has not confirmed the copy"
	if state := r.state(); state != healthy {
		why = "the state of replication is " + state.String()
	} else if refused {
		why = errRefused.Error()
	}
	f := fault.New(fault.Unavailable, `the durability "replicated" is not available now: %s`, why)
	f.RetryAfter = time.Second
	return f
}

// lock records an insert in progress, after waiting for any other with the same key. It returns the function that ends it.
func (in *inserter) lock(id job.ID, key job.KeyHash) (unlock func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for other := in.keys[key]; other != nil; other = in.keys[key] {
		in.mu.Unlock()
		<-other
		in.mu.Lock()
	}
	done := make(chan struct{})
	in.jobs[id], in.keys[key] = in.epoch, done
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		delete(in.jobs, id)
		delete(in.keys, key)
		close(done)
	}
}

// await waits until the inserts that are in progress now have ended, or ctx ends.
func (in *inserter) await(ctx context.Context) {
	in.mu.Lock()
	inserts := slices.Collect(maps.Values(in.keys))
	in.mu.Unlock()
	for _, done := range inserts {
		chans.Await(ctx, done)
	}
}

// inProgress reports whether a job is being inserted. Its copy may then exist although the local store lacks the job.
func (in *inserter) inProgress(id job.ID) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	_, ok := in.jobs[id]
	return ok
}

// enqueue adds a copy to the next batch. The copy is done at once if it cannot be sent.
func (in *inserter) enqueue(c *newCopy) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.stopped {
		c.done = make(chan struct{})
		in.waiting = append(in.waiting, c)
		if !in.busy {
			in.busy = true
			in.sentAt.Store(time.Now().UnixNano())
		}
		chans.Notify(in.wake)
	}
}

// insertLoop sends the waiting copies until ctx ends. The copies that arrive during one call form the next batch.
func (r *Replicator) insertLoop(ctx context.Context) {
	in := &r.inserter
	for stopped := false; !stopped; {
		select {
		case <-in.wake:
			runtime.Gosched() // requests that are ready to run join the batch
		case <-ctx.Done():
			stopped = true
		}
		in.mu.Lock()
		waiting := in.waiting
		in.waiting, in.stopped = nil, stopped
		in.mu.Unlock()
		for len(waiting) > 0 {
			in.sentAt.Store(time.Now().UnixNano())
			waiting = waiting[r.sendNew(ctx, waiting):]
		}
		in.mu.Lock()
		in.busy = len(in.waiting) > 0
		in.mu.Unlock()
	}
}

// sendNew sends the first copies as one batch, and returns their number.
func (r *Replicator) sendNew(ctx context.Context, waiting []*newCopy) int {
	batch := make([]Write, takeBatch(waiting))
	for i := range batch {
		batch[i] = waiting[i].Write
	}
	outcomes, confirmed, err := r.send(ctx, &r.inserter.writer, batch)
	for i, c := range waiting[:len(batch)] {
		if err == nil {
			c.outcome = outcomes[i]
		}
		switch {
		case err != nil:
			c.refused = errors.Is(err, errRefused)
		case c.outcome == OutcomeOK:
			c.confirmed, c.replicated = confirmed, confirmed && r.lease.view.Load().keepsCopies()
		case c.outcome == OutcomeFull:
			r.setState(full, nil)
		default:
			c.duplicate, _ = job.ParseID(string(c.outcome))
		}
		close(c.done)
	}
	return len(batch)
}
