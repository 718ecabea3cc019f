package adaptive

import (
	"cmp"
	"time"
)

const (
	// Initial is the limit before the first measurement.
	Initial = 8
	// highest keeps the limit finite at a backend that never saturates.
	highest = 1 << 16
)

// Outcome is what a request says about its backend.
type Outcome uint8

const (
	// Unknown means that the request says nothing: it was not sent, was cancelled, or failed for a reason other than load.
	Unknown Outcome = iota
	// Served means that the backend did the work.
	Served
	// Overloaded means that the backend rejected the request because of its load, or did not respond in time.
	Overloaded
)

// Sample is the result of one request.
type Sample struct {
	Outcome Outcome
	// Tokens is the size of the work, or 0 if it is unknown.
	Tokens float64
	// FirstByte is the time until the first byte of a stream's body, or 0 if the response is not a stream.
	FirstByte time.Duration
	// Tenant identifies the sender of the request.
	Tenant uint64
	// Failed marks a 5xx, a 429 or a broken connection. Broke is also set if no application has responded. RateLimited marks the 429.
	// HungUp means that the backend has got the client's hang-up. Only plain calls need them.
	Failed, Broke, RateLimited, HungUp bool
}

// Ticket identifies a request between Start and Done.
type Ticket struct {
	started  time.Time
	clock    float64 // Limit.clock at the start
	inFlight int     // at the start, with this request
	quiet    bool    // the limit was mostly unused at the start

	background int // like inFlight, for a background request; otherwise 0
}

// Limit is the concurrency limit of one backend. The zero Limit is ready for use. A Limit is not safe for concurrent use.
type Limit struct {
	base  int // the limit between probes; 0 means Initial, or more during the startup
	probe int // the limit under test, or 0
	plan  plan
	// probed is false until the first probe after the start, and after the backend has slowed down.
	probed bool
	// upProbes is the number of higher limits to probe before the next lower one.
	upProbes int
	// settled is set if the latest evidence speaks against a higher limit.
	settled bool

	inFlight   int
	background int // the part of inFlight from StartBackground
	updated    time.Time
	// clock runs at one second a second, divided by inFlight. Its advance during a request is that request's share of the
	// backend's time.
	clock float64

	rejections rejections

	current   window  // the measurement in progress
	reference window  // during a probe, the measurement of the base
	tokens    float64 // moving average, for the responses that report none
	delays    delays
	tenants   tenants
	order     responseOrder
	last      finding
	startup   startup
	reports   reports
}

// Value returns the limit.
func (l *Limit) Value() int { return cmp.Or(l.probe, l.baseValue()) }

func (l *Limit) baseValue() int { return cmp.Or(l.base, max(Initial, l.startup.limit)) }

// Start records that a request is sent. The caller must pass the result to Done exactly once.
func (l *Limit) Start(now time.Time) Ticket {
	l.advance(now)
	l.inFlight++
	quiet := l.inFlight == 1 || l.current.warmUp <= 0 && 4*l.inFlight <= l.Value()
	return Ticket{started: now, clock: l.clock, inFlight: l.inFlight, quiet: quiet}
}

// Done records the end of a request, and may change Value.
func (l *Limit) Done(t Ticket, s Sample, now time.Time) {
	l.advance(now)
	cost := l.clock - t.clock
	switch s.Outcome {
	case Served:
		l.rejections.served(t.inFlight)
		l.order.served(t.started)
		if l.tenants.served(s.Tenant); t.quiet {
			l.delays.noteUnqueued(s.FirstByte)
		}
		r := response{work: l.work(s.Tokens), sized: s.Tokens > 0, cost: cost, took: now.Sub(t.started), firstByte: s.FirstByte}
		if t.background > 0 && l.startingUp() {
			l.servedInStartup(r, t.background)
		} else {
			l.served(r)
			l.boundShortcut()
		}
	case Overloaded:
		// Requests that start together arrive in any order, so those that started later count too.
		inFlight := max(t.inFlight, l.inFlight)
		singledOut, sporadic := l.tenants.singledOut(s.Tenant), l.rejections.sporadic(inFlight)
		if !singledOut && !sporadic {
			l.overloaded(inFlight)
		}
	case Unknown:
		if l.measuring() {
			l.current.discard(cost)
		}
	}
	l.inFlight--
	if t.background > 0 {
		l.background--
	}
}

// advance accounts for the time since the last change of inFlight.
func (l *Limit) advance(now time.Time) {
	if elapsed := now.Sub(l.updated).Seconds(); l.inFlight > 0 && elapsed > 0 {
		l.clock += elapsed / float64(l.inFlight)
		if l.measuring() {
			l.current.pass(elapsed, l.inFlight)
		}
	}
	l.updated = now
}

// inUse reports whether more requests are in flight than the next lower limit would allow.
func (l *Limit) inUse() bool {
	if l.probe > l.baseValue() {
		return l.inFlight > l.baseValue()
	}
	return l.inFlight > below(l.Value(), step)
}

// measuring reports whether the present counts toward the measurement. After a change of the limit, one round of responses must
// pass first, because they have waited behind the previous number of requests.
func (l *Limit) measuring() bool { return l.current.warmUp <= 0 && l.inUse() }

// work returns the size of a request. Without any token counts, each request counts as 1.
func (l *Limit) work(tokens float64) float64 {
	if tokens <= 0 {
		return cmp.Or(l.tokens, 1)
	}
	if l.tokens == 0 {
		l.tokens = tokens
	}
	l.tokens += (tokens - l.tokens) / smoothing
	return tokens
}

func (l *Limit) served(r response) {
	slowed := l.current.warmUp <= 0 && l.delays.add(r)
	switch {
	case slowed && (l.probe == 0 || !l.inUse()):
		l.slowed()
	case l.current.warmUp > 0:
		l.current.warmUp--
	case !l.inUse():
		// A probe above the demand is abandoned. One below it is harmless, and goes on when the demand returns.
		if l.current.unused++; l.probe > l.baseValue() && l.current.unused > minResponses+2*l.probe {
			l.dropProbe()
		}
	case l.probe == 0:
		l.current.add(r)
		l.considerProbe()
	default:
		l.current.add(r)
		l.judgeProbe()
	}
}

// slowed reacts to responses that have become much slower at the same limit, as they do when the backend loses capacity. It
// gives up the unused part of the limit, so that the limit is measured again.
func (l *Limit) slowed() {
	if base := l.baseValue(); !l.inUse() && l.inFlight > 1 {
		l.base = max(l.inFlight, min(base, Initial))
	}
	l.probe, l.plan, l.probed = 0, plan{down: true}, false
	l.delays.accept()
	l.restart()
}

// overloaded lowers the limit below the concurrency at which a request was rejected. A rejection at less than half of the limit
// may have another cause, such as one tenant's quota, and lowers the limit by only one.
func (l *Limit) overloaded(inFlight int) {
	switch base := l.baseValue(); {
	case inFlight > l.Value() || inFlight == 1: // the limit is already lower, or cannot be
	case 2*inFlight <= base:
		if l.probe == 0 {
			l.base, l.last = base-1, finding{rejectedAt: inFlight}
		}
	default:
		l.base, l.probe, l.last = inFlight-1, 0, finding{rejectedAt: inFlight}
		l.plan, l.settled = plan{careful: true, rest: restWhenFull * (l.base + minResponses)}, true
		l.restart()
	}
}

// restart begins a new measurement.
func (l *Limit) restart() { l.current = window{warmUp: max(l.inFlight, l.Value())} }

// RaiseTo lifts the limit to a concurrency that the backend is known to have room for, and has the search go on upward from there.
// It reports whether the limit was lower. It does nothing for a backend that rejects requests beyond its capacity.
func (l *Limit) RaiseTo(least int) bool { return l.raiseTo(least, finding{raised: true}) }

func (l *Limit) raiseTo(least int, evidence finding) bool {
	if least <= l.Value() || l.last.rejectedAt > 0 {
		return false
	}
	l.moveTo(max(least, l.base), evidence)
	l.settled = false
	return true
}

// moveTo sets the base on other evidence than a probe.
func (l *Limit) moveTo(base int, evidence finding) {
	l.base, l.probe, l.plan, l.probed, l.last = min(base, highest), 0, plan{careful: true}, true, evidence
	l.delays.accept()
	l.restart()
}
