package adaptive

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
)

const (
	// memory is how long a limit of plain calls outlasts its use. The next burst may consist of other calls.
	memory = time.Minute
	// stallTime is how long no call may end before a limit that rests on old evidence is raised.
	stallTime = 5 * time.Second
	// computingBurst is the number of calls with Call.Computes in flight at which the search starts. Such calls are slow, so a
	// search from a higher number needs minutes to come down on a small server.
	computingBurst = Initial / 2
)

// Plain is the concurrency limit of one backend's plain calls. Such a call may cost nothing while it waits for an event or a slow
// reader, so it is held only while the backend is slower under load. Pings show that (ping.go). If they miss a bottleneck that real
// calls meet (slowdown.go), the search by throughput applies too. A spare slot serves light users.
type Plain struct {
	pings    pings
	curve    latencyCurve
	capacity capacityEvidence
	search   Limit // counts all calls but the one in the spare slot
	// patience is 0 unless the search applies. It stops applying if no call ends for that long.
	patience time.Duration

	filledAt, endedAt time.Time // when a call last filled the limit, and when one ended

	spare      time.Time // the start of the call in the spare slot, or zero
	lightUntil time.Time // until when a light user is expected

	computing  int       // the calls in flight with Call.Computes
	computedAt time.Time // when one last started
}

// Call is what is known about a plain call before it is sent.
type Call struct {
	Light bool // its user is far below an equal share of the backend's time
	// Computes is set if it is known to make the backend work, as a clone does. A server that starts a process for each such call
	// answers pings promptly until it runs out of memory, so a burst of them starts the search without further evidence.
	Computes bool
}

// Start records that a call is sent. The caller must pass the result to Limits.Done exactly once, and should then call NextPing.
func (p *Plain) Start(c Call, now time.Time) Ticket {
	if !p.filledAt.IsZero() && now.Sub(p.filledAt) > memory {
		p.endSearch()
		p.pings.limit, p.pings.step, p.filledAt = p.search.inFlight+Initial, 0, time.Time{}
	}
	if c.Light {
		p.lightUntil = now.Add(timeshare.Active)
	}
	if p.OnlySpareIsFree() || c.Light && p.spareIsFree() {
		p.spare = now
		return Ticket{started: now, plain: true, page: c.Light}
	}
	t := p.search.Start(now)
	if p.full() {
		p.filledAt = now
	}
	t.plain, t.computes = true, c.Computes
	if c.Computes {
		p.startComputing(now)
	}
	return t
}

// startComputing counts a call with Call.Computes. A burst of them starts the search at the present concurrency. That may include long
// polls, whose slots the burst then takes over, so the search starts again without them if pages suffer before it has a result.
func (p *Plain) startComputing(now time.Time) {
	p.computing++
	p.computedAt = now
	tookOverPolls := p.computing > 2*computingBurst && p.search.last == finding{}
	switch {
	case p.computing >= computingBurst && !p.Searching():
		p.startSearch(p.search.inFlight, stallTime, now)
	case tookOverPolls && p.search.delaysLightUser:
		p.startSearch(computingBurst, stallTime, now)
	}
}

// isComputing reports whether the backend has or has just had calls that make it work.
func (p *Plain) isComputing(now time.Time) bool {
	return p.computing > 0 || now.Sub(p.computedAt) < stallTime
}

func (p *Plain) value() int {
	if p.Searching() {
		return min(p.pings.value(), p.search.Value())
	}
	return p.pings.value()
}

// full reports whether calls may be waiting. The queue may keep the last slot for a light user.
func (p *Plain) full() bool { return p.search.inFlight >= p.value()-1 }

// InFlight returns the number of calls in flight.
func (p *Plain) InFlight() int {
	if p.spare.IsZero() {
		return p.search.inFlight
	}
	return p.search.inFlight + 1
}

// Slots returns the number of calls that may be in flight. The spare slot is available even while the others exceed a lowered limit.
func (p *Plain) Slots() int {
	if p.spare.IsZero() && !p.spareIsFree() {
		return p.value()
	}
	return max(p.value(), p.search.inFlight) + 1
}

func (p *Plain) spareIsFree() bool {
	holdsCalls := p.Searching() || p.pings.strained() || p.search.updated.Sub(p.pings.loweredAt) < memory
	return holdsCalls && p.spare.IsZero() && p.search.last.rejectedAt == 0
}

// OnlySpareIsFree reports whether the next call would take the spare slot.
func (p *Plain) OnlySpareIsFree() bool { return p.search.inFlight >= p.value() && p.spareIsFree() }

// Searching reports whether the limit rests on the durations or the rejections of real calls.
func (p *Plain) Searching() bool { return p.patience > 0 }

func (p *Plain) done(t Ticket, s Sample, now time.Time) {
	p.pings.observe(t, s, now)
	search, took := &p.search, now.Sub(t.started)
	if t.page && s.Outcome == Served && took < stallTime {
		p.servedPage(took, now)
	}
	if t.inFlight == 0 && t.started.Equal(p.spare) {
		p.spare = time.Time{}
		return
	}
	p.endedAt = now
	if t.computes {
		p.computing--
	}
	if s.TimedOut || t.inFlight == 0 { // a healthy server may never answer a poll
		s, t.clock = Sample{}, search.clock
	}
	s = p.capacity.observe(s, t.inFlight, now)
	p.releaseRejected(now)
	search.paused = !p.Searching()
	if search.paused {
		search.base = max(t.inFlight, search.inFlight) // a rejection lowers the limit from here
	}
	search.Done(t, s, now)
	switch {
	case search.paused && search.last.rejectedAt > 0:
		p.patience = stallTime
		p.capacity.hold(now)
	case s.Outcome == Served:
		p.followCurve(t.inFlight, took, now)
	}
}

// followCurve starts the search once calls have proved faster at a lower concurrency, and ends it when they no longer are.
func (p *Plain) followCurve(inFlight int, took time.Duration, now time.Time) {
	p.curve.add(inFlight, took)
	if p.Searching() {
		if p.curve.refuted(p.search.baseValue()) {
			p.endSearch()
		}
	} else if limit, slow := p.curve.findQueue(inFlight); limit > 0 {
		p.startSearch(limit, slow, now)
	}
}

func (p *Plain) startSearch(limit int, patience time.Duration, now time.Time) {
	p.patience, p.search.base, p.search.probe, p.search.plan = patience, limit, 0, plan{down: true}
	p.filledAt, p.capacity.holds = now, false
	p.search.advance(now)
	p.search.restart()
}

func (p *Plain) endSearch() {
	s := &p.search
	p.pings.limit, p.pings.step = p.value(), 1
	p.patience, p.curve, p.capacity.holds = 0, latencyCurve{}, false
	s.probe, s.probed, s.last = 0, false, finding{}
}

// releaseRejected ends a search that rests only on rejections, so that the limit can rise if their cause has passed.
func (p *Plain) releaseRejected(now time.Time) {
	if p.capacity.holds && !now.Before(p.capacity.until) {
		p.endSearch()
	}
}

// releaseStalled stops holding slots for calls that outlast the others at a backend that has room.
func (p *Plain) releaseStalled(now time.Time) {
	stalled := p.Searching() && p.full() && now.Sub(p.search.updated) > p.patience
	if stalled && !p.isComputing(now) {
		p.endSearch()
	}
	if !p.spare.IsZero() && now.Sub(p.spare) > PingTimeout && !p.isComputing(now) {
		p.spare = time.Time{}
		p.search.Start(now)
	}
}

// servedPage records a light user's call that has started in the spare slot.
func (p *Plain) servedPage(took time.Duration, now time.Time) {
	search := &p.search
	search.delaysLightUser = took > timeshare.ShortCall
	lacksEvidence := p.Searching() && p.curve.slow.count == 0 && search.probe == 0 && search.last == finding{}
	if lacksEvidence && took < timeshare.ShortCall/2 && !p.isComputing(now) {
		p.endSearch()
	}
	if search.current.warmUp <= 0 {
		search.current.light.add(max(took, time.Microsecond).Seconds())
	}
}

// servedPlain is served for a plain call.
func (l *Limit) servedPlain(r response, s Sample) {
	w := &l.weights
	r.work = w.weigh(s.Tenant, s.Bytes, r.took)
	if w.outweighsHistory(r.work) { // the measurements so far describe another workload
		l.probe, l.plan, l.probed = 0, plan{}, false
		l.restart()
	}
	if sum, complete := w.collect(r); complete {
		l.served(sum)
	}
}
