package queue

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/network/useragent"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/abandoned"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The plain calls of waiting clients, such as web requests, wait in a fair tree. Whenever the target could start a dispatch, the tree offers
// one call, which enters the window of its tenant queue. There it competes with jobs and model calls, and meets the limits of its own user
// and API key. If those delay it, the tree offers the next call. A delayed call has lost its turn, and returns to the tree if others wait.

// plainRecheck is how often the backends are asked again for room, because their limits also rise as time passes.
const plainRecheck = 50 * time.Millisecond

// A bot that names itself is one user, whatever its addresses. All names share botAccounts users, so invented ones gain little.
// Together they weigh as much as one other user.
const botAccounts = 8

// plainCalls is what a target has for plain calls.
type plainCalls struct {
	tree      fairtree.Tree[*Place]
	kinds     kinds.Table
	kept      keptSlot
	abandoned abandoned.Work
	servedAt  time.Time // of the latest success that reached its client
	offered   *Place    // the call whose turn it is; may have left its window since
}

// plainCall is what the tree and the backend's limit know about a job.
type plainCall struct {
	fairtree.Call[*Place]
	atLimit congestion.Call
	pass    uint64            // target.pass when the call was last offered
	work    time.Duration     // what the attempts that have ended have cost the backend
	limit   *congestion.Plain // set while the call is in flight under the limit of a single server
	hangUp  *abandoned.Call   // nil unless its client has left while a backend had it
	short   bool              // see keptSlot
}

// newPlainCall returns nil unless the job is the plain call of a waiting client, and needs a slot.
func (t *target) newPlainCall(j *job.Job) *plainCall {
	r := &j.Request
	if r.Call == nil || r.Call.Subject == 0 || r.Call.Class == job.SlotlessClass {
		return nil
	}
	c := &plainCall{atLimit: congestion.Call{URL: r.Call.URL, Computes: r.Call.Computes}}
	if c.atLimit.URL.ID == 0 { // the job was read from the store
		c.atLimit.URL = kinds.Parse(r.Method, r.URL, r.Call.Subject)
	}
	agent, _ := r.Header("User-Agent")
	isSafe := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions || r.Call.Computes
	c.Call = fairtree.Call[*Place]{
		Arrived: j.ID.Time(), URL: c.atLimit.URL.ID, User: job.TenantOf(r).Name().Owner, Cookies: fairtree.Cookies(r.Call.Cookies),
		Browser: strings.HasPrefix(agent, "Mozilla/"), Unsafe: !isSafe && !r.Call.URL.Operation.Unordered, Scope: r.Call.URL.OrderScope,
	}
	if t.q.cfg.HasOneShare != nil && t.q.cfg.HasOneShare(r.UserID) {
		c.User, c.Named = xxhash.Sum64String(r.UserID), true
	} else if name := useragent.Bot(agent); name != "" && isSafe && strings.HasPrefix(r.UserID, "ip-") {
		c.User, c.Weight, c.Cookies, c.Browser = xxhash.Sum64String(name)%botAccounts, 1.0/botAccounts, "", false
	}
	return c
}

// setPlain attaches the result of newPlainCall to a priced job.
func (t *target) setPlain(p *Place, c *plainCall) {
	if c == nil || p.direct || p.state != reserved && p.state != waiting && p.state != suspended {
		return
	}
	if t.plain == nil {
		t.plain = new(plainCalls)
	}
	weight := t.pace.Weight(p.price.User)
	c.Item, c.Rank, c.Weight, c.Named = p, p.tenantQueue.rank(), cmp.Or(weight, c.Weight, 1), c.Named || weight > 0
	if p.earlier != nil {
		if c.work = p.earlier.work; c.Unsafe {
			c.Follow(&p.earlier.Call)
		}
	}
	if p.plain, p.earlier = c, nil; p.placement() != nil {
		p.placement().AtLimit = &c.atLimit
		p.placement().Kind = t.plain.kinds.Of(&c.atLimit.URL)
	}
}

// KindOf returns the kind of a plain call to a target, or nil if the target has had no such call.
func (q *Queue) KindOf(name string, u *kinds.URL) *kinds.Kind {
	t := q.find(name)
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.plain == nil {
		return nil
	}
	return t.plain.kinds.Of(u)
}

// inTree returns the number of calls that wait in the tree.
func (t *target) inTree() int {
	if t.plain == nil {
		return 0
	}
	return t.plain.tree.Len()
}

func (t *target) enterTree(p *Place) {
	p.state, p.plain.Kind = ordering, t.plain.kinds.Of(&p.plain.atLimit.URL)
	if call := p.placement(); call != nil {
		p.plain.Backend = t.q.cfg.Pools.Binding(call)
	}
	p.tenantQueue.inTree++
	t.plain.tree.Add(&p.plain.Call, time.Now())
}

// leaveTree removes a call that is not to start now. The caller sets its state.
func (t *target) leaveTree(p *Place) {
	t.plain.tree.Remove(&p.plain.Call)
	l := p.tenantQueue
	if l.inTree--; l.firstInBranch() != nil { // they have waited for its turn
		t.ready(l)
	}
}

// letPass lets the later unsafe calls of its sender pass a job that the tree has offered. They do so only if it waits for something that may not
// apply to them, such as the pause of one URL.
func (t *target) letPass(p *Place) {
	if p.plain != nil {
		t.plain.tree.LetPass(&p.plain.Call)
	}
}

// letWindowPass applies letPass to a window that waits for its API key or its backend. The latest offer may be behind its first job, and
// would otherwise hold back the user's calls in other windows for as long.
func (t *target) letWindowPass(l *tenantQueue) {
	t.letPass(l.next())
	if t.plain == nil {
		return
	}
	if p := t.plain.offered; p != nil && p.tenantQueue == l && p.state == waiting {
		t.letPass(p)
	}
}

// offerPlain moves the next call from the tree to its window, if the target has room for it. It reports whether it did. due is the flow
// that would otherwise be next, or nil.
func (t *target) offerPlain(due *pace.Flow[*tenantQueue], now time.Time) bool {
	if t.inTree() == 0 {
		return false
	}
	if due != nil { // delayed calls return to the tree first, or the new one might wait behind them for their API key
		if l := due.Lane.firstInBranch(); l == nil || l.next().plain != nil {
			return false
		}
	}
	if p := t.plain.offered; p != nil && p.state == waiting && t.pace.Competes(p.tenantQueue.flow()) {
		return false
	}
	if wait, ok := t.pace.Opening(now); !ok || wait > 0 {
		if wait > 0 {
			t.arm(now, wait)
		}
		return false
	}
	c := t.plain.tree.Take(func(c *fairtree.Call[*Place]) bool { return t.backendHasRoom(c.Item, now) }, now)
	if c == nil {
		t.pace.AwaitSlot(now)
		t.arm(now, plainRecheck)
		return false
	}
	t.plain.offered, c.Item.plain.pass = c.Item, t.pass
	l := c.Item.tenantQueue
	l.inTree--
	t.enterWindow(c.Item)
	if !t.pace.Competes(l.flow()) && t.users.blocked[l] == nil { // it has joined calls that wait for their API key
		t.letPass(c.Item)
	}
	return true
}

// backendHasRoom reports whether the limits of the backends admit a call of p's kind.
func (t *target) backendHasRoom(p *Place, now time.Time) bool {
	c := p.plain
	c.atLimit.Describe(&t.plain.kinds)
	wasted := t.plain.abandoned.LeastCost(c.atLimit.Kind, now)
	// The extra slot is for any user here, because the tree applies the result to all users of this kind.
	if t.pace.HasExtraSlot(now) && wasted == 0 {
		return true
	}
	budget, kept := t.pace.Budget(), t.plain.kept.from(max(c.atLimit.Cost, wasted), now)
	if free := budget.FreeSlots(); free <= 0 || kept.IsNext(free, free+budget.InFlight()) {
		return false
	}
	if call := p.placement(); call != nil {
		call.Kept = kept
		return t.q.cfg.Pools.HasRoom(call)
	}
	limit := budget.PlainLimit()
	return limit == nil || limit.Ineligible() && !t.settings.Adaptive || limit.Admits(&c.atLimit, now)
}

// hasTurn reports whether a job that heads its window may start, as far as the tree and the backends' limits are concerned.
func (t *target) hasTurn(p *Place, now time.Time) bool {
	if p.plain == nil {
		return true
	}
	if p.state == waiting && p.plain.pass == t.pass { // offering a call only once in a pass makes schedule end
		p.plain.atLimit.Describe(&t.plain.kinds)
		return true
	}
	offered := t.plain.offered
	isOffered := offered != nil && offered.state == waiting && p.state == waiting && offered.tenantQueue == p.tenantQueue
	return (isOffered || t.inTree() == 0) && t.backendHasRoom(p, now)
}

// awaitTurn returns the first job of l to the tree. The jobs behind it stay out of the fair queue meanwhile, so that a long window does
// not go back and forth. f is the flow that is due.
func (t *target) awaitTurn(f *pace.Flow[*tenantQueue], l *tenantQueue, now time.Time) {
	p := l.next()
	l.remove(p)
	t.enterTree(p)
	if offered := t.plain.offered; offered != nil && offered.tenantQueue == l {
		if t.plain.offered = nil; offered.state == waiting { // it must not pass an older unsafe call
			l.remove(offered)
			t.enterTree(offered)
		}
	}
	if l.flow() == f {
		t.pace.Skip(now)
	}
	if p.plain.AwaitsOlder() && l.firstInBranch() != nil { // that call may be in the window
		t.ready(l)
	}
}

// startPlain charges a call that has got its permit.
func (t *target) startPlain(p *Place, now time.Time) {
	c := p.plain
	if t.plain.offered = nil; p.placement() == nil {
		if c.limit = t.pace.Budget().PlainLimit(); c.limit != nil {
			c.limit.Start(&c.atLimit, now)
		}
	}
	t.plain.kept.start(c, now)
	t.plain.tree.Start(&c.Call, t.plainCost(p, c.atLimit.ExpectedWork), now)
}

// plainCost returns what a call of the given duration costs its user. Calls are equal where the rate is scarcer than the slots.
func (t *target) plainCost(p *Place, took time.Duration) time.Duration {
	if t.settings.Metering.CostPerMinute > 0 {
		took = max(took, time.Duration(cmp.Or(p.price.Cost, 1)*float64(time.Second)))
	}
	return max(took, t.pace.Budget().LeastCost())
}

// endPlain learns from a call whose permit has ended. s is nil if it was not sent.
func (t *target) endPlain(turn *Turn, s *pace.Signal, now time.Time) {
	c, all := turn.place.plain, t.plain
	outcome, result := congestion.Unknown, &c.atLimit.Result
	defer func() { c.limit, c.hangUp, *result = nil, nil, congestion.Result{} }()
	if s != nil {
		outcome = s.Sample().Plain()
	}
	if c.limit != nil {
		c.limit.Done(&c.atLimit, outcome, now)
	}
	if result.Took == 0 { // no adaptive limit has measured it
		result.Took = max(now.Sub(turn.slot.Started()), 1)
		result.Work = result.Took
	}
	all.kept.end(c, now)
	all.abandoned.End(c.hangUp, now)
	if s == nil {
		all.tree.End(&c.Call, 0, false, false, now)
		return
	}
	if !result.MayBePoll {
		c.work += result.Work
	}
	served := s.Status >= http.StatusContinue && s.Status < http.StatusBadRequest
	all.tree.End(&c.Call, t.plainCost(turn.place, result.Work), served, !turn.abandoned, now)
	if served && !turn.abandoned {
		all.servedAt = now
		all.abandoned.Served(all.kinds.Of(&c.atLimit.URL).ID)
	}
	if split := c.atLimit.Teach(&all.kinds, outcome); split != nil {
		all.tree.Refile(split, func(c *fairtree.Call[*Place]) *kinds.Kind { return all.kinds.Of(&c.Item.plain.atLimit.URL) })
	}
}

// NoteCookies records the cookies that the response to a plain call sets. They tell the people at one address apart.
func (t *Turn) NoteCookies(h http.Header) {
	if cookies := h["Set-Cookie"]; cookies != nil && t.place.plain != nil {
		target := t.place.tenantQueue.target
		target.mu.Lock()
		defer target.mu.Unlock()
		target.plain.tree.SetCookies(t.place.plain.Cookies, cookies)
	}
}
