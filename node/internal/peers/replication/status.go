package replication

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
)

// state says whether new jobs get a copy, and if not, why.
type state int32

const (
	starting state = iota
	unavailable
	noHolder // see ErrNoHolder
	released // the process has given up or lost its lease for good
	full
	replicasBehind
	evicting   // Valkey deletes keys when it is full
	unverified // Valkey does not show whether it does
	healthy
)

func (s state) String() string {
	return [...]string{
		"unavailable", "unavailable", "no_holder", "unavailable", "full", "replicas_behind", "evicting", "unverified", "ok",
	}[s]
}

// reachable reports whether the node can change the copies that exist.
func (s state) reachable() bool { return s >= full }

// takesCopies reports whether Valkey confirms new copies, even if it may evict them later.
func (s state) takesCopies() bool { return s >= evicting }

// state returns the state of a node that has renewed its lease, and what to do about it.
func (p Renewal) state() (state, error) {
	switch {
	case p.Full:
		return full, nil
	case p.unconfirmed:
		return replicasBehind, nil
	case errors.Is(p.mayEvict, errPolicyHidden):
		return unverified, p.mayEvict
	case p.mayEvict != nil:
		return evicting, p.mayEvict
	default:
		return healthy, nil
	}
}

// stateAfter returns the state of a node whose call to its place has failed.
func stateAfter(err error) state {
	if errors.Is(err, ErrNoHolder) {
		return noHolder
	}
	return unavailable
}

func (r *Replicator) state() state { return state(r.lease.state.Load()) }

// setState sets the state and logs a change. cause may be nil.
func (r *Replicator) setState(s state, cause error) {
	if r.lease.ended.Load() {
		return
	}
	if !s.reachable() {
		r.lease.interrupted.Store(true)
	}
	if r.state().reachable() && !s.reachable() {
		r.lease.lostAt.Store(time.Now().UnixMilli())
	}
	switch old := state(r.lease.state.Swap(int32(s))); {
	case old == s:
	case (s == full && old == healthy || s == healthy && old == full) && r.loggedFullLately():
		// Each job that does not fit changes the state twice.
	case s == noHolder:
		r.cfg.Logger.Info("new jobs get no copy until a member can hold it")
	case s == healthy:
		r.cfg.Logger.Info("replicating jobs", "to", r.place.Name(), "encrypted", len(r.cfg.Keys) > 0)
	case cause == nil:
		r.cfg.Logger.Warn("new jobs are not replicated", "state", s.String())
	default:
		r.cfg.Logger.Warn("new jobs are not replicated", "state", s.String(), "error", cause)
	}
}

func (r *Replicator) loggedFullLately() bool {
	_, allowed := r.fullLog.Allow(time.Minute)
	return !allowed
}

// Status returns the replication entry of GET /health.
func (r *Replicator) Status() apiwire.Replication {
	name := r.state().String()
	if r.superseded.Err() != nil {
		name = "superseded"
	}
	return apiwire.Replication{
		State: name, Encrypted: len(r.cfg.Keys) > 0, JobsWithoutCopy: r.withoutCopy(), UnreadableCopies: r.unreadableCopies(),
		JobsToAdopt: r.lease.view.Load().Inbox,
	}
}

// Checked reports whether the node has compared all jobs with their copies since its place last lost any.
func (r *Replicator) Checked() bool {
	s := &r.resync
	return r.state().reachable() && !s.due.Load() && !s.historyDue.Load() && !s.passing.Load()
}

// inSync is Lease.InSync.
func (r *Replicator) inSync() bool {
	u := &r.updater
	u.mu.Lock()
	defer u.mu.Unlock()
	return r.Checked() && !r.resync.overflowed.Load() && len(u.missing) == 0 && !u.behind
}

// withoutCopy returns the number of jobs with work left that have no copy. A job counts until a pending resync has checked it,
// and while Valkey may evict its copy.
func (r *Replicator) withoutCopy() int {
	if !r.lease.view.Load().keepsCopies() {
		return r.cfg.Backlog()
	}
	n := r.updater.countMissing()
	if s := &r.resync; s.due.Load() || s.overflowed.Load() || s.checking.Load() {
		return max(n, r.cfg.Backlog()-int(s.checked.Load()))
	}
	return n
}

func (r *Replicator) unreadableCopies() (total int) {
	for _, n := range r.unreadable.Range {
		count, _ := n.(int)
		total += count
	}
	return total
}

func (r *Replicator) registerMetrics() {
	with := promauto.With(r.cfg.Registerer)
	with.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_replication_up", Help: "1 while new jobs get a copy, and 0 otherwise.",
	}, func() float64 {
		if r.state() == healthy && r.superseded.Err() == nil {
			return 1
		}
		return 0
	})
	with.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_replication_jobs_without_copy", Help: "Unfinished jobs and pending webhooks that have no copy.",
	}, func() float64 { return float64(r.withoutCopy()) })
	with.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_replication_unreadable_copies", Help: "Copies of jobs that the node cannot restore, because it cannot decrypt or decode them.",
	}, func() float64 { return float64(r.unreadableCopies()) })
	with.NewCounterFunc(prometheus.CounterOpts{
		Name: "aquifer_replication_adopted_total", Help: "Unfinished jobs and pending webhooks that the node has restored from their copies.",
	}, func() float64 { return float64(r.adopted.Load()) })
	with.NewCounterFunc(prometheus.CounterOpts{
		Name: "aquifer_replication_dropped_total", Help: "Jobs that the node has dropped, because another node has taken them over or their copies have ended.",
	}, func() float64 { return float64(r.dropped.Load()) })
}
