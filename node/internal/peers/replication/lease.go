package replication

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// lease is the node's lease and what its renewals have shown.
type lease struct {
	state atomic.Int32
	view  atomic.Pointer[leaseView]
	// interrupted is set when a call fails, and cleared by the next renewal.
	interrupted atomic.Bool

	// ended is set once the process has given up or lost the lease for good.
	ended atomic.Bool
	// checkedAt is Replicator.CheckedAt in Unix ms, and undropped holds the taken jobs that the node still had then.
	checkedAt atomic.Int64
	undropped atomic.Pointer[map[job.ID]bool]
	// overruled is set once the place has rejected a write to a copy that has moved. That may precede the view which counts taken jobs.
	overruled atomic.Bool
	// foundNothing is set if the first renewal has shown no lease, copy or taken job of an earlier process.
	foundNothing atomic.Bool
	// predecessor is the token of the previous process on the local store, which cannot be running any more.
	predecessor string

	// loaded is Lease.Loaded.
	loaded string
	// lostAt is when the node lost contact with its place, in Unix ms. Later jobs have no copy until it is back.
	lostAt atomic.Int64
	hurry  chan struct{} // capacity 1; requests a renewal

	sem chan struct{} // a one-slot semaphore that serializes renewals and guards the field below
	// inherited holds the checkpoints that the lease had before this process. They apply once the inbox is empty.
	inherited []stamp
}

// leaseView is the immutable result of a renewal. Times are Unix ms on the clock of the place.
type leaseView struct {
	Renewal
	// since is when the node's unbroken contact with the place began. A lapse counts only from then.
	since int64
	// completeAt is when renewedAt lists all running nodes again, after Valkey has lost data.
	completeAt int64
}

// keepsCopies reports whether the place is known to keep all copies that it has confirmed.
func (v *leaseView) keepsCopies() bool { return v.Now != 0 && v.mayEvict == nil }

// alone reports whether all copies in a shared place belong to jobs in the local store.
func (v *leaseView) alone() bool {
	hasAllRecords := !v.lacksRecords && len(v.goneKeepers) == 0
	return len(v.renewedAt) == 1 && v.Inbox == 0 && v.Now >= v.completeAt && hasAllRecords
}

// interval returns the time between two renewals.
func (r *Replicator) interval() time.Duration { return min(time.Second, r.cfg.Takeover/4) }

// staleAfter returns the age, in ms, from which a lease suggests that its node is gone.
func (r *Replicator) staleAfter() int64 { return 3 * r.interval().Milliseconds() }

// renewLoop renews the lease until ctx ends. It tries more often while the place is unavailable, because jobs get no copy until then.
func (r *Replicator) renewLoop(ctx context.Context) {
	for last := time.Now(); ; {
		pause := r.interval() - time.Since(last)
		if r.state() == unavailable {
			pause = r.interval() / 5
		}
		select {
		case <-time.After(pause):
		case <-r.lease.hurry:
		case <-ctx.Done():
			return
		}
		last = time.Now()
		_ = r.renew(ctx) // renew logs the failure
	}
}

// Hurry requests a renewal, because the place has changed or returned.
func (r *Replicator) Hurry() { chans.Notify(r.lease.hurry) }

// renew renews the lease and sets the state.
func (r *Replicator) renew(ctx context.Context) error {
	l := &r.lease
	select {
	case l.sem <- struct{}{}:
		defer func() { <-l.sem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if l.ended.Load() {
		return errUnavailable
	}
	began, confirmed := time.Now(), r.confirmedCounters()
	p, err := r.place.Renew(ctx, r.describeLease())
	if err == nil {
		r.applyRenewal(p, confirmed)
	}
	if err == nil && p.Taken == 0 {
		l.undropped.Store(nil)
		l.checkedAt.Store(began.UnixMilli())
	}
	switch {
	case errors.Is(err, ErrSuperseded):
		r.supersede()
		l.ended.Store(true)
		l.state.Store(int32(released))
	case p.wanted && r.withoutCopy() == 0:
		r.supersede()
	case p.wanted:
		r.logFailure(ctx, errCannotYield)
	}
	if err == nil {
		r.setState(p.state())
		chans.Notify(r.resync.wake)
	} else if ctx.Err() == nil {
		r.setState(stateAfter(err), err)
	}
	return err
}

// applyRenewal publishes the view of a renewal. It schedules a resync if Valkey has lost, or may have evicted, any of the node's
// writes. confirmed holds the writers' counters from before the renewal. The caller must hold the lease's semaphore.
func (r *Replicator) applyRenewal(renewal Renewal, confirmed [2]int64) {
	l, p := &r.lease, &leaseView{Renewal: renewal}
	last, lost := l.view.Load(), p.Fresh
	for i, w := range []*writer{&r.inserter.writer, &r.updater.writer} {
		if p.Counters[i] < confirmed[i] {
			lost = true
			w.confirmed.Store(p.Counters[i])
		}
	}
	p.completeAt, p.since = last.completeAt, last.since
	if last.Now == 0 {
		l.foundNothing.Store(p.Checkpoints == "" && p.Inbox == 0 && p.Taken == 0)
	}
	if lost && last.Now > 0 && r.shared != nil { // a new holder is no news
		r.cfg.Logger.Warn("valkey has lost writes or the lease was revoked; copying all jobs again")
		p.completeAt = p.Now + r.staleAfter()
	}
	switch {
	case p.Intact && last.Now == 0: // only the unfinished jobs need the pass that is due since the start
	case lost, p.keepsCopies() && !last.keepsCopies():
		r.resync.request()
	}
	if p.Fresh && !p.Continued && p.Inbox > 0 {
		r.resync.comparedAt.Store(math.MaxInt64)
	}
	if l.interrupted.Swap(false) || lost || p.Now-last.Now > r.staleAfter()+replicaWait.Milliseconds() {
		p.since = p.Now
	}
	if p.Fresh {
		l.inherited = parseCheckpoints(p.Checkpoints)
	}
	if p.Inbox == 0 {
		r.checkpoints.add(l.inherited)
		l.inherited = nil
	}
	l.view.Store(p)
}

// FoundNoCopies reports whether Valkey had no trace of this node when the process first reached it.
func (r *Valkey) FoundNoCopies() bool { return r.lease.foundNothing.Load() }

// confirmedCounters returns the counters of the writers' last confirmed batches.
func (r *Replicator) confirmedCounters() [2]int64 {
	return [2]int64{Inserter: r.inserter.confirmed.Load(), Updater: r.updater.confirmed.Load()}
}

// describeLease returns the argument of a renewal. It has no checkpoints while the lease has some that this process has
// yet to inherit. The caller must hold the lease's semaphore.
func (r *Replicator) describeLease() Lease {
	l := Lease{Token: r.token, Predecessor: r.lease.predecessor, LastRenewal: r.lease.view.Load().Now}
	l.Loaded, l.InSync = r.lease.loaded, r.inSync()
	if len(r.lease.inherited) == 0 {
		l.Checkpoints = r.checkpoints.text()
	}
	return l
}
