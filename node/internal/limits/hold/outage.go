package hold

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

const (
	// DefaultTime is how long queued work waits for a host that is down if hold_while_down is not set.
	DefaultTime = time.Hour
	// Lasting is the age at which an outage is more than the run of failures that a flaky target has.
	Lasting = 10 * time.Second
	// grace is how long a job waits while too few have failed for an outage. It equals job.ThrottleGrace.
	grace = 10 * time.Minute
	// fewJobs is how many different jobs in a row must fail before a host or a path is down.
	fewJobs = 3
	// manyJobs replaces fewJobs for failures that the jobs themselves often cause.
	manyJobs = 10
)

// Default configures the hold of queued work.
type Default struct {
	Limit      time.Duration // 0 turns the hold off
	Named      bool          // the YAML file names the host, so it need not have responded
	BackoffMax time.Duration // caps the time between two attempts of a job
}

// Outage is the hold of one host. It decides when the host or one of its paths is down, and keeps the work that waits, as items of
// type T. Unlike a State, it does not limit the host's rate, so that other work and waiting clients pass.
type Outage[T comparable] struct {
	Default
	// Known means that the host has responded to this or another node.
	Known bool

	host    scope
	paths   map[uint64]*scope    // those that have failed
	failing map[[16]byte]*record // the work whose latest attempt has failed
	sweepAt time.Time

	held     map[T]Work
	bytes    int64                // the sum of Work.Bytes in held
	turns    map[uint64]time.Time // when each user last had a trial
	forcedAt time.Time            // see TryNow
	partial  Period               // the oldest outage of a path that has held work
}

// scope is a host or one of its paths.
type scope struct {
	upAt        time.Time // the start of the latest attempt that has got the server's own response
	recoveredAt time.Time // the end of the latest Lasting outage
	streak
}

// streak holds the failures of a scope since its last response.
type streak struct {
	jobs     [][16]byte // the first manyJobs
	strong   int        // how many of them have a failure that a bad job seldom causes
	since    time.Time  // zero unless the scope is down
	last     Attempt
	failedAt time.Time
	trials
}

// record describes the failures of one job.
type record struct {
	path     uint64
	first    time.Time // the first failure, from which Limit bounds all waits
	since    time.Time // the first failure since the path last recovered
	failedAt time.Time
	last     Attempt
	count    int // failures of attempts that have connected
	free     int // those of them that have used no retry
	backoff  time.Duration
	endures  bool // see Work.Endures
	held     bool // it has been among the held items
}

// needsGrace reports whether a job that has reached only a proxy would use up its retries within seconds.
func (r *record) needsGrace() bool {
	return r.last.Failure == Closed || r.last.Failure == NoServer && !r.endures
}

func (s *scope) down() bool { return s != nil && !s.since.IsZero() }

// blames reports whether a job's failures are its own, because other work has succeeded meanwhile.
func (s *scope) blames(r *record) bool { return r.since.Before(s.upAt) }

// fail records a failure. r is nil for an attempt that did not connect.
func (s *scope) fail(w *Work, r *record, a Attempt, now time.Time) {
	s.last, s.failedAt = a, now
	if s.seemsUp(now) { // the trial in flight hangs
		s.startedAt = time.Time{}
	}
	if r != nil && s.blames(r) {
		return
	}
	if len(s.jobs) < manyJobs && !slices.Contains(s.jobs, w.ID) {
		s.jobs = append(s.jobs, w.ID)
		if a.Failure != Ran {
			s.strong++
		}
	}
	if !s.down() && (r == nil || s.strong >= fewJobs || len(s.jobs) == manyJobs) {
		s.since = now
	}
}

// respond ends the streak, and reports whether there was one.
func (s *scope) respond(started, now time.Time) (changed bool) {
	s.upAt = ratemath.Later(s.upAt, started)
	if s.failedAt.IsZero() {
		return false
	}
	if s.down() && now.Sub(s.since) >= Lasting {
		s.recoveredAt = now
	}
	s.streak = streak{}
	return true
}

// Holds reports whether the whole host is down, and its work waits.
func (o *Outage[T]) Holds(now time.Time) bool { return o.holds(&o.host, now) }

// Failing reports whether an attempt has failed since the host's last response.
func (o *Outage[T]) Failing() bool { return !o.host.failedAt.IsZero() }

func (o *Outage[T]) holds(s *scope, now time.Time) bool {
	return s.down() && now.Sub(s.since) < o.Limit
}

func (o *Outage[T]) periodOf(s *scope) Period {
	return Period{Since: s.since, Until: s.since.Add(o.Limit), Error: s.last.Error}
}

// Period returns the hold of the host, or of a path that has been down for longer.
func (o *Outage[T]) Period(now time.Time) Period {
	partial := len(o.held) > 0 && now.Before(o.partial.Until)
	if o.Holds(now) && !(partial && o.host.since.Sub(o.partial.Since) >= Lasting) {
		return o.periodOf(&o.host)
	}
	if partial {
		return o.partial
	}
	return Period{}
}

// awaited returns the scope for which work waits, or nil. r is nil if the work has not failed.
func (o *Outage[T]) awaited(pathID uint64, r *record, now time.Time) (s *scope, p Period) {
	path := o.paths[pathID]
	pathExpired := path.down() && !o.holds(path, now)
	switch {
	case o.host.last.Failure.Unsent(), o.host.down() && !pathExpired:
		s, p = &o.host, o.periodOf(&o.host)
	case path.down():
		s, p = path, o.periodOf(path)
	case path != nil && r != nil && r.needsGrace() && !o.isOwn(path, r):
		s, p = path, Period{Since: r.since, Until: r.since.Add(grace)}
	}
	if r != nil && !o.host.last.Failure.Unsent() {
		p.Until, p.Error = earlier(p.Until, r.first.Add(o.Limit)), r.last.Error
	}
	if !now.Before(p.Until) {
		return nil, Period{}
	}
	return s, p
}

// isOwn reports whether a job causes its failures. A proxy that closes connections cannot tell paths apart.
func (o *Outage[T]) isOwn(path *scope, r *record) bool {
	return path != nil && path.blames(r) || r.last.Failure == Closed && o.host.blames(r)
}

// Fail records a failed attempt. jitter is uniform in [0,1).
func (o *Outage[T]) Fail(w Work, a Attempt, now time.Time, jitter float64) (v Verdict) {
	known := o.Known || (o.Named || o.Holds(now)) && a.Failure != BadHandshake
	if !known || o.Limit <= 0 || a.Failure == Inconclusive {
		return v
	}
	if a.Failure.Unsent() {
		o.host.fail(&w, nil, a, now)
		_, v.Held = o.awaited(w.Path, nil, now)
		v.Free = !v.Held.Since.IsZero()
		return v
	}
	o.forgetOld(now)
	path, r := o.track(&w, now)
	r.last, r.failedAt, r.backoff = a, now, 0
	own := o.isOwn(path, r)
	if r.since.Before(path.recoveredAt) { // the earlier failures were the outage's, and this may be the next outage
		r.since, r.count, r.free = now, 0, 0
	}
	o.host.last = a
	if path.fail(&w, r, a, now); !path.down() || o.holds(path, now) { // a path whose hold has expired must not get the host's
		o.host.fail(&w, r, a, now)
	}
	if s, p := o.awaited(w.Path, r, now); s != nil && !w.nearsDeadline(now) {
		v.Held, v.Free = p, a.Failure.lacksServer() && !own && !w.Capped
	}
	if a.Failure != Rejected && !v.Held.Since.IsZero() {
		r.backoff = min(backoff.Jitter(backoff.Delay(r.count, time.Second, o.BackoffMax), jitter), o.BackoffMax)
	}
	v.Expected = a.Failure == NoServer && path.down() && o.host.upAt.Sub(path.since) >= Lasting
	v.ChargeFirst = own && r.count == 1 && r.free == 1
	r.count++
	if v.Free {
		r.free++
	} else if w.Spare == 0 {
		delete(o.failing, w.ID)
	}
	return v
}

// forgetOld bounds the memory of a host that always has work, because Wake never clears it.
func (o *Outage[T]) forgetOld(now time.Time) {
	if !now.After(o.sweepAt) {
		return
	}
	o.sweepAt = now.Add(grace)
	old := now.Add(-max(o.Limit, DefaultTime))
	maps.DeleteFunc(o.paths, func(_ uint64, s *scope) bool { return ratemath.Later(s.failedAt, s.upAt).Before(old) })
	maps.DeleteFunc(o.failing, func(_ [16]byte, r *record) bool { return r.failedAt.Before(old) })
}

// track returns the state of the work and of its path, and creates it at the first failure.
func (o *Outage[T]) track(w *Work, now time.Time) (*scope, *record) {
	if o.paths == nil {
		o.paths, o.failing = make(map[uint64]*scope), make(map[[16]byte]*record)
	}
	if o.paths[w.Path] == nil {
		o.paths[w.Path] = new(scope)
	}
	if o.failing[w.ID] == nil {
		o.failing[w.ID] = &record{path: w.Path, first: now, since: now, failedAt: now, endures: w.Endures}
	}
	return o.paths[w.Path], o.failing[w.ID]
}

// Recall continues an outage that work has met before a restart or at another node, unless a response has ended it. a is the work's
// last attempt.
func (o *Outage[T]) Recall(w Work, a Attempt, since, now time.Time) {
	if a.Failure == Inconclusive || now.Sub(since) >= o.Limit || o.failing[w.ID] != nil {
		return
	}
	scopes := []*scope{&o.host}
	if !a.Failure.Unsent() {
		o.forgetOld(now)
		path, r := o.track(&w, now)
		r.first, r.since, r.last, scopes = since, since, a, append(scopes, path)
		if a.Failure.lacksServer() && now.Sub(since) < grace { // it may be alone; otherwise further failures show the outage again
			path.failedAt = now
			return
		}
	}
	for _, s := range scopes {
		if s.upAt.IsZero() && !s.down() {
			s.since, s.last, s.failedAt = since, a, now
		}
	}
}

// ErrorEndsOutage reports whether a job's error response, such as a 400, shows that the outage is over. An invalid request may be
// rejected before it reaches what is down. So the response counts only if the job has met the outage, or if the host was unreachable.
func (o *Outage[T]) ErrorEndsOutage(id [16]byte) bool {
	return o.failing[id] != nil || o.host.last.Failure.Unsent()
}

// Dismiss records a failure that is the job's own and says nothing about the host. The job then follows its own backoff. If it was
// a trial and has endless retries, nothing was spent, and the next trial need not wait. Call it before End.
func (o *Outage[T]) Dismiss(id [16]byte, path uint64, endless bool) {
	delete(o.failing, id)
	for _, s := range [...]*scope{&o.host, o.paths[path]} {
		if endless && s != nil && s.chosen == id {
			s.chosenAt = s.previousAt
		}
	}
}

// Respond records the server's own response to an attempt that began at started, which ends the outage of the host and of the path.
// It reports whether held work may now be due. path is 0 for the request of a waiting client.
func (o *Outage[T]) Respond(id [16]byte, path uint64, started, now time.Time) (changed bool) {
	changed = o.host.respond(started, now)
	delete(o.failing, id)
	if s := o.paths[path]; s != nil {
		changed = s.respond(started, now) || changed
	}
	return changed
}

// Wake is called when work arrives at a host that had none. An outage that no work has waited for is forgotten, so that the new work
// gets a whole hold. A shorter streak still counts, because a quiet host gets few jobs.
func (o *Outage[T]) Wake(now func() time.Time) {
	if o.paths == nil && !o.host.down() || now().Sub(o.host.failedAt) < minQuiet {
		return
	}
	o.paths, o.failing = nil, nil
	if o.host.down() {
		o.host.streak = streak{}
	}
}
