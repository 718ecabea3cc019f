package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// meter is the state that Settings.Metering needs. A Target has none until it is metered or Observe is called.
type meter[T any] struct {
	weights map[string]float64
	starts  costBucket
	sends   costBucket // counts the requests that were actually sent
	typical typicalPrice

	keys     map[[16]byte]*apiKey[T]
	pruneAt  int // number of keys at which expired ones are next dropped
	busyKeys int // keys that have a head
	parked   int // flows parked at any key

	awaitBackend []*apiKey[T] // keys whose head may wait for a backend of a pool

	otherLatency movingAverage // of the dispatches that are no plain calls
}

// charge is what a dispatch at a metered target has been charged.
type charge[T any] struct {
	price       *Price
	key         *apiKey[T]
	ticket      quota.Ticket
	cost        float64 // the estimate; Settle corrects it
	start, send booking // send is zero until the request is sent
}

// configureMeter applies a change of Settings.Metering. The cost budget is not part of it: its rate is read at each use.
func (t *Target[T]) configureMeter(before Metering) {
	m := t.metering()
	if t.meter == nil && m.Enabled() {
		t.addMeter()
	}
	before.CostPerMinute = m.CostPerMinute
	unchanged := before == *m && m.Enabled()
	if unchanged || t.meter == nil {
		return
	}
	t.meter.weights = m.Weights.Map()
	for _, k := range t.meter.keys {
		if !m.LearnLimits {
			k.ForgetLimits()
		}
		t.releaseKey(k)
	}
	for _, w := range t.share.waiting {
		w.flow.Weight = 0 // StartMetered sets it again
	}
}

func (t *Target[T]) addMeter() {
	t.meter = &meter[T]{keys: map[[16]byte]*apiKey[T]{}, weights: t.metering().Weights.Map()}
}

func (t *Target[T]) metering() *Metering { return &t.budget.settings.Metering }

// costRate returns the cost budget per second without the lent part, or 0 if there is no budget.
func (t *Target[T]) costRate() float64 { return t.budget.costRate() }

func (b *Budget) costRate() float64 {
	return b.settings.Metering.CostPerMinute / 60 * (1 - b.lent.cost)
}

// meterIsBusy reports whether a new job of any flow may have to wait for the cost budget or for its API key.
func (t *Target[T]) meterIsBusy(now time.Time) bool {
	return t.meter != nil && (t.meter.busyKeys > 0 || t.meter.starts.wait(t.costRate(), Slack, now) > 0)
}

// StartMetered replaces Start for a target with Settings.Metering. p describes the next job of the flow that Next just returned.
//
// StartMetered returns false if the job has to wait. If wait is positive, the cost budget delays every flow for that long.
// Otherwise the job waits for its API key, a slot or a backend, and Next returns another flow.
func (t *Target[T]) StartMetered(p *Price, more bool, now time.Time) (s Slot[T], wait time.Duration, ok bool) {
	f, k := t.share.Next(), t.keyOf(p.Key, now)
	t.useKey(f, k)
	if t.share.Next() != f { // another flow now comes first, such as the next one of the key whose head f was
		return s, 0, false
	}
	d := k.demand(p, f.meter.jobs(more))
	d.ExtraSlot = t.extra.offered
	f.meter.client, f.meter.tenant = p.ClientWaits, p.Tenant
	behindHead := k.head != f && !k.admits(p, now)
	if wait := k.Wait(&d, t.ramp(), now); wait > 0 || behindHead && p.Pooled == nil {
		if wait > 0 {
			k.reason = t.keyReason(k, &d, now)
		}
		t.holdForKey(f, wait, now)
		return s, 0, false
	}
	if wait := t.meter.starts.wait(t.costRate(), Slack, now); wait > 0 {
		t.recordWait(waitreason.Cost, now)
		return s, wait, false
	}
	if p.Pooled != nil {
		reserve := t.reserveBackend
		if behindHead {
			reserve = t.spillPastHead
		}
		reserved := reserve(f, p, d, now)
		if !reserved {
			return s, 0, false
		}
	}
	c := t.charge(p, k, k.head == f, maxCostDebt, now)
	f.Weight = t.meter.weights[p.User]
	k.serve(f, c)
	contended := more && len(k.parked)+k.newcomers.len() > 0 && k.head == f
	deferred := k.newcomers.defers(f)
	s = t.start(Slot[T]{cost: c.cost, charge: c}, more, more && !contended, now)
	if contended {
		f.Waits.Record(k.reason, now)
		t.park(f, deferred)
	}
	t.leaveKey(f)
	return s, 0, true
}

// StartMeteredAtOnce replaces StartAtOnce for a target with Settings.Metering.
func (t *Target[T]) StartMeteredAtOnce(f *Flow[T], p *Price, now time.Time) (Slot[T], bool) {
	if t.Room(f, now) == 0 || !t.KeyAllows(p, now) {
		return Slot[T]{}, false
	}
	t.Add(f)
	s, _, ok := t.StartMetered(p, false, now)
	return s, ok
}

// KeyAllows reports whether the limits of a job's API key let the job start now, without overtaking another job. The target
// must have Settings.Metering.
func (t *Target[T]) KeyAllows(p *Price, now time.Time) bool { return t.keyAllows(p, 1, now) }

// KeyAllowsDirect is KeyAllows for a direct attempt. Only limits that the target has stated apply; the ramp of queued jobs does not.
func (t *Target[T]) KeyAllowsDirect(p *Price, now time.Time) bool { return t.keyAllows(p, 0, now) }

func (t *Target[T]) keyAllows(p *Price, jobs float64, now time.Time) bool {
	k := t.keyOf(p.Key, now)
	d := k.demand(p, jobs)
	return k.head == nil && k.Wait(&d, t.ramp(), now) == 0
}

// ChargeDirect counts a direct attempt against the cost budget and the limits of its API key. The Slot is only for Learn and
// Settle. The target must have Settings.Metering.
func (t *Target[T]) ChargeDirect(p *Price, now time.Time) Slot[T] {
	var maxDebt time.Duration
	if t.budget.countsDirect(t.budget.settings.HostWide.Cost) {
		maxDebt = maxDirectDebt
	}
	return Slot[T]{charge: t.charge(p, t.keyOf(p.Key, now), false, maxDebt, now)}
}

// charge counts a dispatch against its key and the cost budget. waited says whether the key's limits delayed it.
func (t *Target[T]) charge(p *Price, k *apiKey[T], waited bool, maxDebt time.Duration, now time.Time) *charge[T] {
	cost := k.history.cost(p, t.metering())
	c := &charge[T]{
		price: p, key: k, ticket: quota.Ticket{Demand: k.demand(p, 0), Waited: waited},
		cost: cost, start: t.meter.starts.book(cost, t.costRate(), t.debtLimit(maxDebt), now),
	}
	k.Take(&c.ticket, t.ramp(), now)
	return c
}

// clientWaits reports whether the dispatch is the call of a waiting client, which its key throttles instead of its flow.
func (s Slot[T]) clientWaits() bool { return s.charge != nil && s.charge.price.ClientWaits }

// demand returns what a metered dispatch has asked of its key, and nil for any other.
func (s Slot[T]) demand() *quota.Demand {
	if s.charge == nil {
		return nil
	}
	return &s.charge.ticket.Demand
}

// Metered reports whether the dispatch was started with a Price.
func (s Slot[T]) Metered() bool { return s.charge != nil }

// Cost returns what the dispatch is charged to a cost budget. After Settle, that is its real cost.
func (s Slot[T]) Cost() float64 {
	if s.charge == nil {
		return 1
	}
	return s.charge.cost
}

// DepartCost is to the cost budget what Budget.Depart is to the rate limit. If it returns false, the caller must call Undo.
func (t *Target[T]) DepartCost(s Slot[T], now time.Time) bool {
	if s.charge == nil {
		return true
	}
	if t.meter.sends.wait(t.costRate(), sendSlack, now) > 0 {
		return false
	}
	s.charge.send = t.meter.sends.book(s.charge.cost, t.costRate(), t.debtLimit(maxCostDebt), now)
	return true
}

// undoCharge refunds a dispatch whose request was never sent. The next dispatch waits until its request could be sent.
func (t *Target[T]) undoCharge(s Slot[T], now time.Time) {
	m, c, rate := t.meter, s.charge, t.costRate()
	c.key.GiveBack(&c.ticket)
	t.endCharge(s, 0, now)
	if m.sends.levelAt(rate, now) > m.starts.levelAt(rate, now) {
		m.starts = m.sends
	}
}

// endCharge ends a dispatch and replaces its estimated cost with the real one.
func (t *Target[T]) endCharge(s Slot[T], cost float64, now time.Time) {
	c := s.charge
	t.meter.starts.correct(&c.start, cost, t.costRate(), now)
	if c.send != (booking{}) {
		t.meter.sends.correct(&c.send, cost, t.costRate(), now)
	}
	s.correctAtKey(cost - c.cost)
	c.cost = cost
	c.key.End(&c.ticket)
	c.key.usedAt = now
	t.wakeKey(c.key)
}

// resetMeter forgets the cost budget's debt and the rates to which API keys were throttled.
func (t *Target[T]) resetMeter() {
	if t.meter == nil {
		return
	}
	t.meter.starts, t.meter.sends = costBucket{}, costBucket{}
	for _, k := range t.meter.keys {
		k.ClearSlowdowns()
	}
}
