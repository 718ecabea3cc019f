package pace

import "time"

// A tenant may have several flows, so that a job that waits for the limits of one API key or model does not block the others.
// Such siblings form a ring and have one virtual finish time. Together they get the share of one flow.

// JoinShare makes a new flow a sibling of other.
func (f *Flow[T]) JoinShare(other *Flow[T]) {
	if f.finish, f.sibling = other.finish, other.sibling; f.sibling == nil {
		f.sibling = other
	}
	other.sibling, f.dispatches = f, max(f.dispatches, other.dispatches)
}

// LeaveShare separates f from its siblings. Call it before dropping f.
func (f *Flow[T]) LeaveShare() {
	before := f.sibling
	if before == nil {
		return
	}
	for before.sibling != f {
		before = before.sibling
	}
	if before.sibling, f.sibling = f.sibling, nil; before.sibling == before {
		before.sibling = nil
	}
}

// withSiblings yields f and its siblings.
func (f *Flow[T]) withSiblings(yield func(*Flow[T]) bool) {
	for s := f; yield(s); s = s.sibling {
		if s.sibling == nil || s.sibling == f {
			return
		}
	}
}

// setFinish sets the virtual finish time of f and its siblings.
func (f *Flow[T]) setFinish(at float64) {
	f.finish = at
	for s := f.sibling; s != nil && s != f; s = s.sibling {
		s.finish = at
	}
}

// siblingsFinishAt returns the latest finish of f's siblings in the virtual time of a key, so that they also have one share of it.
func (f *Flow[T]) siblingsFinishAt(k *apiKey[T]) (latest float64) {
	for s := f.sibling; s != nil && s != f; s = s.sibling {
		if s.meter != nil && s.meter.key == k {
			latest = max(latest, s.meter.finish)
		}
	}
	return latest
}

// CanLend reports whether the flow that Next just returned can give its dispatch to a job of its sibling f. p is the price of
// that job, and own the price of the job that the flow would otherwise start. Either is nil if it is unknown.
func (t *Target[T]) CanLend(f *Flow[T], p, own *Price, now time.Time) bool {
	if lender := t.share.Next(); f.Slotless || lender != nil && lender.Slotless {
		return false
	}
	if f.wait(now).For > 0 || t.backgroundFull(f) || t.jobsFull(f, now) {
		return false
	}
	return !t.metering().Enabled() || p == nil || own != nil && p.Key == own.Key || t.KeyAllows(p, now)
}

// Lend moves a dispatch that has just started to the sibling f, whose job it sends. The response then throttles f.
func (t *Target[T]) Lend(s Slot[T], f *Flow[T], now time.Time) Slot[T] {
	if s.flow == f {
		return s
	}
	s.flow.inFlight--
	s.flow.throttle.undo()
	if s.charge != nil {
		f.metered().tenant, f.Weight = s.charge.price.Tenant, s.flow.Weight
	}
	if s.flow.Background != f.Background {
		s.trial.end(&Signal{}, now)
		s.trial = t.budget.startTrial(f.Background, s.demand(), now)
	}
	t.countJob(s.flow, -1, now)
	t.countJob(f, 1, now)
	s.flow = f
	t.beginFlow(f, now)
	f.throttle.take(now)
	f.inFlight++
	return s
}
