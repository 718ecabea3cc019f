package queue

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// At a target with pace.Metering, a job needs a price before it can start. Pricing parses the job's body, so it never runs under
// the target's lock. A job that arrives with its snapshot is priced by the goroutine that brings it. Any other job is read and
// priced by the target's pricer goroutine.

// priceOf returns the price of a job, and its prompt if that decides where or when it starts.
func (t *target) priceOf(s *job.Snapshot) (_ *pace.Price, prompt *promptcache.Call) {
	q, r := t.q, &s.Job.Request
	p := &pace.Price{Cost: r.Cost, User: r.UserID, Route: userlimit.KeyOf(r).Route, ClientWaits: s.Job.Relayed()}
	c := r.Call
	if c == nil {
		e := q.estimateTokens(r)
		c = &job.Call{Resource: e.Resource(), Model: e.Model, InputTokens: e.Input, MaxOutputTokens: e.MaxOutput}
	} else {
		p.Tenant, p.Subject, p.Plain, p.Computes = job.TenantOf(r), c.Subject, c.Plain, c.Computes
	}
	p.InputTokens, p.MaxOutputTokens, p.Key = c.InputTokens, c.MaxOutputTokens, r.LimitKey(c.Resource)
	if c.StartBy != 0 && len(s.State.Attempts) == 0 { // after an attempt, the target's rejection is at hand
		p.StartBy = time.UnixMilli(c.StartBy)
	}
	if r.HasPoolPath() && q.cfg.Pools != nil {
		call := placement.NewCall(q.cfg.Pools, s, c.Model, p.Key)
		prompt = q.cfg.Prompts.Of(s.Job)
		p.Pooled, call.Prompt = call, prompt
	} else if t.adaptive.Load() {
		prompt = q.cfg.Prompts.Of(s.Job)
	}
	if c.Spilled && p.Pooled != nil { // it must not delay the calls that may take the last free slots
		p.Key = placement.WaitKey(p.Key, "spilled")
	}
	if c.Issuer != "" {
		p.Key, p.Backend = placement.WaitKey(p.Key, c.Issuer), c.Issuer
	}
	if c.Class == job.SlotlessClass { // it must not wait for its user's slots, nor behind a call that waits for a slot
		p.Route = ""
		if p.Pooled != nil {
			p.Key = placement.WaitKey(p.Key, "slotless")
		}
	}
	return p, prompt
}

func (q *Queue) estimateTokens(r *job.Request) llm.Request {
	encoding, _ := r.Header("Content-Encoding")
	if encoding != "" && !llm.UsesTokens(r.Method, r.URL) {
		return llm.Request{}
	}
	content, release := q.decoding.Content(r.Body, encoding)
	defer release()
	return llm.Estimate(r.Method, r.URL, content)
}

// quote prices a reserved job if its target is metered. held may be nil. The caller must not hold the target's lock.
func (p *Place) quote(held *job.Snapshot) {
	t := p.tenantQueue.target
	if held == nil || !t.metered.Load() {
		return
	}
	t.mu.Lock()
	needed := p.state == reserved && p.price == nil
	t.mu.Unlock()
	if !needed {
		return
	}
	price, prompt := t.priceOf(held)
	plain := t.newPlainCall(held.Job)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setPrice(p, price, prompt)
	t.setPlain(p, plain)
}

func (t *target) setPrice(p *Place, price *pace.Price, prompt *promptcache.Call) {
	p.price, p.prompt, p.tenantQueue.latestPrice = price, prompt, price
	if t.metered.Load() {
		t.pace.Quote(p.tenantQueue.flow(), price)
	}
}

// firstPrice returns the price of the first job, or nil if there is no job or the job is not priced yet.
func (l *tenantQueue) firstPrice() *pace.Price {
	if len(l.window) == 0 {
		return nil
	}
	return l.next().price
}

// likelyPrice returns the price of a job. For a job that is not priced or not in memory, it returns firstPrice.
func (l *tenantQueue) likelyPrice(id job.ID) *pace.Price {
	if p := l.target.present[id]; p != nil && p.price != nil {
		return p.price
	}
	return l.firstPrice()
}

// dispatchMetered issues a permit to the first job in l if its price allows. f is the flow that is due for a dispatch. It returns
// false if the cost budget or the host's limits delay all jobs. The target is then scheduled again later.
func (t *target) dispatchMetered(r *run, f *pace.Flow[*tenantQueue], l *tenantQueue, now time.Time) bool {
	if own := f.Lane.firstInBranch(); l != own && t.mustWait(l.next(), now) {
		l = own // which may have another model or route, or may spill
	}
	first := l.next()
	price := first.price
	if price == nil {
		t.requestPrices(l)
		t.pace.Skip(now)
		return true
	}
	if l.flow() == f && t.blockForUser(l, now) {
		return true
	}
	if hold := t.holdTime(first, now); hold > 0 {
		t.hold(l, hold, now)
		return true
	}
	if hold := t.pace.SubjectWait(price, now); hold > 0 {
		l.flow().Waits.Record(waitreason.Slowdown, now)
		t.hold(l, hold, now)
		return true
	}
	if !t.hasTurn(first, now) {
		t.awaitTurn(f, l, now)
		return true
	}
	ticket, ok := t.takeTicket(l, now)
	if !ok {
		return false
	}
	f.SetBacklog(f.Lane.flowBacklog() - f.InFlight())
	slot, wait, ok := t.pace.StartMetered(price, f.Lane.hasMore(l), now)
	if ok {
		t.dispatch(r, l, slot, ticket, now)
		t.firstJobLeft(l)
		return true
	}
	ticket.Cancel(now)
	if hold := first.placement().TakeHold(); hold > 0 {
		t.hold(l, hold, now)
	} else {
		t.keepUserTurn(first, now)
		if wait == 0 { // its API key or its backend delays it
			t.letWindowPass(l)
		}
	}
	if wait > 0 {
		t.arm(now, wait)
	}
	return wait == 0
}

// mustWait reports whether a job waits for a backend or for its user's limits.
func (t *target) mustWait(p *Place, now time.Time) bool {
	return p.placement().Blocked() || !t.userAllows(p, now)
}

// firstJobLeft ends the wait of a flow for the API key or the user of a job that is no longer first in l.
func (t *target) firstJobLeft(l *tenantQueue) {
	var next *pace.Price
	if s := l.firstInBranch(); s != nil {
		next = s.firstPrice()
		if t.users.blocked[l] != nil {
			t.ready(s)
		}
	}
	t.pace.FirstJobChanged(l.flow(), next)
}

// acquireMeteredDirect is acquireNow for a direct attempt at a metered target. The limits of the job's API key apply, because the
// target stated them. The cost budget is only charged.
func (t *target) acquireMeteredDirect(p *Place, now time.Time) (slot pace.Slot[*tenantQueue], ok bool) {
	if p.price == nil || !t.directEnabled(now, p.reroutable) {
		return slot, false
	}
	if !t.pace.KeyAllowsDirect(p.price, now) || !t.pace.Budget().DepartDirect(now) {
		return slot, false
	}
	return t.pace.ChargeDirect(p.price, now), true
}

// requestPrices has the pricer price the jobs in the window of a tenant queue.
func (t *target) requestPrices(l *tenantQueue) {
	r := t.q.run.Load()
	needsPricer := !l.pricing && t.metered.Load()
	if r == nil || !needsPricer {
		return
	}
	l.pricing = true
	if t.unpriced = append(t.unpriced, l); len(t.unpriced) == 1 {
		t.q.working.Add(1)
		go t.priceAll(r)
	}
}

// priceAll is the pricer. It runs until t.unpriced is empty, and keeps a tenant queue in that list while it prices the queue.
func (t *target) priceAll(r *run) {
	defer t.q.working.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	for more := true; more; {
		l := t.unpriced[0]
		for _, p := range slices.Clone(l.window) {
			needsPrice := p.price == nil && p.state == waiting
			if needsPrice && r.reads.Err() == nil {
				t.readPrice(r, p)
			}
		}
		l.pricing, t.unpriced[0], t.unpriced = false, nil, t.unpriced[1:]
		more = len(t.unpriced) > 0  // if the list is empty, the next requestPrices starts a new pricer
		for s := range l.siblings { // any of their flows may have been skipped for a job of l
			if len(s.window) > 0 {
				t.ready(s)
			}
		}
		t.schedule(time.Now())
		t.prune(l)
	}
}

// readPrice prices a waiting job. It releases the target's lock meanwhile. A job that cannot be read gets the default price, so
// that it reaches its Runner, which handles the error.
func (t *target) readPrice(r *run, p *Place) {
	held, price := p.cached, &pace.Price{}
	var prompt *promptcache.Call
	var plain *plainCall
	t.mu.Unlock()
	if held == nil && t.q.cfg.Read != nil {
		if s, err := t.q.cfg.Read(r.reads, p.id); err == nil {
			held = &s
		}
	}
	if held != nil {
		price, prompt = t.priceOf(held)
		plain = t.newPlainCall(held.Job)
	}
	t.mu.Lock()
	if held != nil || r.reads.Err() == nil {
		t.setPrice(p, price, prompt)
		t.setPlain(p, plain)
	}
}

// Placement returns a route's call to a pool, with the member that is reserved for it. It returns nil for any other job.
func (t *Turn) Placement() *placement.Call { return t.placement }

// placement returns the placement of a priced call to a pool, and nil for any other job.
func (p *Place) placement() *placement.Call {
	if p.price == nil {
		return nil
	}
	c, _ := p.price.Pooled.(*placement.Call)
	return c
}

// Metered reports whether the Runner should call Learn.
func (t *Turn) Metered() bool { return t.slot.Metered() }

// Learn passes the head of the response to the limiter of a metered permit, before Release. It reports whether the signal
// passed to Release should have the response's usage.
func (t *Turn) Learn(status int, h http.Header) (needsUsage bool) {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	now := time.Now()
	needsUsage = target.pace.Learn(t.slot, status, h, now)
	target.schedule(now)
	return needsUsage
}
