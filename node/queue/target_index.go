package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

const (
	// maxIdleTargets is roughly how many idle targets are kept, along with their learned limits.
	maxIdleTargets = 16_384
	// minIdle is how long an idle target is kept, unless there are too many idle targets.
	minIdle = time.Hour
)

// find returns the named target, or nil if it is unknown.
func (q *Queue) find(name string) *target {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.targets[name]
}

// lock returns the named target with its mutex held, and creates the target if needed.
func (q *Queue) lock(name string) *target {
	for {
		t := q.find(name)
		if t == nil {
			t = q.addTarget(name)
		}
		t.mu.Lock()
		if !t.dropped {
			return t
		}
		t.mu.Unlock()
	}
}

// addTarget creates the named target, unless another goroutine just did.
func (q *Queue) addTarget(name string) *target {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.targets[name]; t != nil {
		return t
	}
	if len(q.targets) >= q.pruneAt {
		q.pruneTargets(time.Now())
		q.pruneAt = max(maxIdleTargets, 2*len(q.targets))
	}
	host := job.Lane{Target: name}.Host()
	settings, paused := q.settingsOf(name, host), q.paused(host) // under q.mu, so a concurrent change is read here or Reconfigure finds the target
	t := &target{
		q: q, name: name, host: host, idleSince: time.Now(),
		pace: pace.NewTarget[*tenantQueue](settings), settings: settings, paused: paused,
		tenantQueues: map[uint64]*tenantQueue{}, present: map[job.ID]*Place{},
	}
	t.outage.Default = q.defaultHold(host)
	t.metered.Store(settings.Metering.Enabled())
	t.adaptive.Store(settings.Adaptive)
	q.targets[name] = t
	return t
}

// pruneTargets drops idle targets, longest idle first. It stops when at most half of maxIdleTargets remain and none of them has
// been idle for minIdle.
func (q *Queue) pruneTargets(now time.Time) {
	type idle struct {
		t    *target
		used time.Time
	}
	var all []idle
	for _, t := range q.targets {
		if used, ok := t.idle(); ok {
			all = append(all, idle{t, used})
		}
	}
	slices.SortFunc(all, func(a, b idle) int { return cmp.Compare(a.used.UnixNano(), b.used.UnixNano()) })
	for i, one := range all {
		if len(all)-i <= maxIdleTargets/2 && now.Sub(one.used) < minIdle {
			return
		}
		if one.t.drop() {
			delete(q.targets, one.t.name)
		}
	}
}

// idle reports whether the target is idle, and since when. A target whose lock is held counts as busy.
func (t *target) idle() (since time.Time, ok bool) {
	if !t.mu.TryLock() {
		return time.Time{}, false
	}
	defer t.mu.Unlock()
	return t.idleSince, t.isIdle()
}

// drop marks an idle target as removed, so that no caller uses it again. It returns false if the target is busy.
func (t *target) drop() bool {
	if !t.mu.TryLock() {
		return false
	}
	defer t.mu.Unlock()
	t.dropped = t.isIdle()
	return t.dropped
}
