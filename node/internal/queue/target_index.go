package queue

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxIdleTargets is roughly how many idle targets are kept, along with their learned limits.
	maxIdleTargets = 16_384
	// minIdle is how long an idle target is kept, unless there are too many idle targets.
	minIdle = time.Hour
	// pruneInterval is the time between two searches for idle targets.
	pruneInterval = time.Minute
)

// idleTarget is a target without work. It gets work only through Queue.lock, which returns it to Queue.targets.
type idleTarget struct {
	*target
	since time.Time
}

// find returns the named target, or nil if it is unknown.
func (q *Queue) find(name string) *target {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if t := q.targets[name]; t != nil {
		return t
	}
	return q.idleTargets[name].target
}

// lock returns the named target with its mutex held, and creates the target if needed.
func (q *Queue) lock(name string) *target {
	for t := q.find(name); ; t = q.addTarget(name) {
		if t == nil {
			continue
		}
		t.mu.Lock()
		if !t.dropped {
			return t
		}
		t.mu.Unlock()
	}
}

// addTarget puts the named target into q.targets, unless another goroutine just did. It creates one that is unknown.
func (q *Queue) addTarget(name string) *target {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.targets[name]; t != nil {
		return t
	}
	if t := q.idleTargets[name].target; t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(q.idleTargets, name)
		q.targets[name], t.dropped = t, false
		return t
	}
	if len(q.targets)+len(q.idleTargets) >= q.pruneAt {
		q.pruneTargets(maxIdleTargets / 2)
		q.pruneAt = max(maxIdleTargets, 2*(len(q.targets)+len(q.idleTargets)))
	}
	host := job.Lane{Target: name}.Host()
	settings, paused := q.settingsOf(name, host), q.paused(host) // under q.mu, so a concurrent change is read here or Reconfigure finds the target
	t := &target{
		q: q, name: name, host: host, idleSince: time.Now(),
		pace: pace.NewTarget[*tenantQueue](settings), settings: settings, paused: paused,
		tenantQueues: map[uint64]*tenantQueue{}, present: map[job.ID]*Place{},
	}
	t.outage.Default = q.defaultHold(host)
	t.reloadDelivery(t.idleSince)
	t.followHostLimit()
	t.metered.Store(settings.Metering.Enabled())
	t.adaptive.Store(settings.Adaptive)
	q.targets[name] = t
	return t
}

// setIdleAside moves the idle targets to q.idleTargets. The caller holds q.mu.
func (q *Queue) setIdleAside() {
	for name, t := range q.targets {
		if since, ok := t.drop(); ok {
			q.idleTargets[name] = idleTarget{t, since}
			delete(q.targets, name)
		}
	}
}

// pruneTargets forgets the idle targets that have expired, and then the longest idle, until at most keep remain. The caller holds q.mu.
func (q *Queue) pruneTargets(keep int) {
	q.setIdleAside()
	now := time.Now()
	maps.DeleteFunc(q.idleTargets, func(_ string, t idleTarget) bool { return now.Sub(t.since) >= minIdle && t.forgettable(now) })
	if excess := len(q.idleTargets) - keep; excess > 0 {
		oldest := slices.SortedFunc(maps.Values(q.idleTargets), func(a, b idleTarget) int { return a.since.Compare(b.since) })
		for _, t := range oldest[:excess] {
			delete(q.idleTargets, t.name)
		}
	}
}

// drop marks an idle target as removed from Queue.targets, and returns since when it is idle. A target whose lock is held counts as busy.
func (t *target) drop() (since time.Time, ok bool) {
	if !t.mu.TryLock() {
		return time.Time{}, false
	}
	defer t.mu.Unlock()
	t.dropped = t.isIdle()
	return ratemath.Later(t.idleSince, t.pace.Budget().LastUsed()), t.dropped
}

// forgettable reports whether an idle target has nothing that its next job needs. Pauses and overrides come from the Config. The
// targets of routes and pools stay, because their limits take long to learn and their number is small.
func (t *target) forgettable(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, b := &t.settings, t.pace.Budget()
	if _, isPool := job.PoolOfTarget(t.name); isPool || s.Metering.Enabled() || s.Adaptive || s.AdaptivePlain || s.AwaitRestart {
		return false
	}
	l := b.Limits(now)
	hinted := l.RPS.Source != pace.SourceSlowStart && !l.RPS.HeardAt.IsZero() || !l.MaxConcurrent.HeardAt.IsZero() ||
		l.AccountQueue.Given() || l.SlowStart != s.SlowStart
	wait, _ := b.Wait(now)
	breaker, _ := b.Breaker().Open(now)
	knownOnlyHere := t.outage.Known && (t.q.cfg.KnownHosts == nil || !t.q.cfg.KnownHosts.Has(t.name)) // the set was full
	return !hinted && wait == 0 && breaker == pace.BreakerClosed && !knownOnlyHere
}

// PoolViews returns the targets that are pools and not idle. Unlike Views, it takes no longer with more idle targets.
func (q *Queue) PoolViews() (views []View) {
	for _, t := range q.busyTargets() {
		if _, isPool := job.PoolOfTarget(t.name); isPool {
			views = append(views, t.view(time.Now()))
		}
	}
	return views
}

// busyTargets returns the targets that are not idle. Its time is proportional to those used since the last call.
func (q *Queue) busyTargets() []*target {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.setIdleAside()
	return slices.Collect(maps.Values(q.targets))
}
