package fairtree

import (
	"cmp"
	"container/list"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// NormalRank is the Call.Rank of a call without a priority.
const NormalRank = 1

// Call is one plain call. The caller sets its exported fields before Add or Start.
type Call[T any] struct {
	Item    T
	Arrived time.Time
	Kind    *kinds.Kind
	Backend uint64 // identifies the only backend that may serve the call, or is 0
	URL     uint64 // a hash

	User    uint64  // a hash
	Weight  float64 // of the user; must be positive
	Named   bool    // the operator knows the user, who is thus no stranger
	Cookies Cookies
	Browser bool
	Rank    int    // of its priority; 0 is the highest
	Unsafe  bool   // it keeps its order among its sender's writes; the Tree clears it in a backlog
	Scope   uint64 // limits that order to the writes with the same value

	sequence         uint64 // 0 until the Tree has seen the call
	person           uint64 // a hash of the user and the cookies that the backend has set
	user, own, payer *account[T]
	flow             *flow[T]      // kept after the call has left it
	inFlow, inChain  *list.Element // nil if absent
	returning        bool          // it waits in a shared account, and its sender has had a response
	taken            bool          // it has left the Tree, but may still head its chain
	charged          usage
}

// Follow gives the retry of an earlier call that call's position. Call it before Add or Start.
func (c *Call[T]) Follow(earlier *Call[T]) { c.sequence = earlier.sequence }

func (c *Call[T]) before(other *Call[T]) bool { return c.sequence < other.sequence }

// AwaitsOlder reports whether a waiting call is unsafe, and cannot be taken before an older one of its sender.
func (c *Call[T]) AwaitsOlder() bool { return c.inFlow == nil }

// MostAhead bounds the calls of its flow or chain that are sure to start before a waiting call.
func (c *Call[T]) MostAhead(now time.Time) int {
	switch {
	case c.AwaitsOlder():
		return math.MaxInt32
	case c.flow.overflows(now):
		return 0
	}
	return c.flow.calls.Len() - 1
}

// Position counts the older calls in the flow or the chain of a waiting call, up to the given number.
func (c *Call[T]) Position(most int) (n int) {
	for e := cmp.Or(c.inFlow, c.inChain).Prev(); e != nil && n < most; e = e.Prev() {
		n++
	}
	return n
}

// Tree holds the waiting calls of a target, and what its users have had lately. The zero Tree is empty. It is not safe for concurrent use.
type Tree[T any] struct {
	groups [groups]group[T]
	shared [2 * popularityLevels]account[T]
	chains map[chainID]*list.List

	accounts recent[*account[T]]
	cookies  recent[setCookie]
	urls     popularity

	clock                 clock
	shortCredit           time.Duration // see shortBefore
	len                   int
	arrivals, activations uint64
}

// Len returns the number of waiting calls.
func (t *Tree[T]) Len() int { return t.len }

// identify finds the accounts of a call, and reports whether the call is new.
func (t *Tree[T]) identify(c *Call[T], now time.Time) (isNew bool) {
	if c.own != nil {
		return false
	}
	t.arrivals++
	c.sequence = cmp.Or(c.sequence, t.arrivals)
	c.own, c.payer = t.accountsOf(c, now)
	c.returning = c.own != c.payer && !c.user.servedAt.IsZero()
	return true
}

// Add makes a call wait. A call that has been in the Tree before returns to its position.
func (t *Tree[T]) Add(c *Call[T], now time.Time) {
	isNew := t.identify(c, now)
	t.len, c.taken = t.len+1, false
	if c.Unsafe && !t.joinChain(c, now) {
		return
	}
	t.joinFlow(c)
	switch f := c.flow; {
	case !f.standing(now): // a burst is no rate
		f.arrived, f.answered = rate{}, rate{}
	case isNew:
		f.arrived.add(now)
	}
}

func (t *Tree[T]) joinFlow(c *Call[T]) {
	a, class := c.payer, class{c.Kind, c.Backend}
	if len(a.flows) >= maxIdleFlows+a.waiting {
		a.flows = slices.DeleteFunc(a.flows, func(f *flow[T]) bool { return f.queue == nil })
	}
	at := slices.IndexFunc(a.flows, func(f *flow[T]) bool { return f.class == class && f.rank == c.Rank && f.returning == c.returning })
	if at < 0 {
		at, a.flows = len(a.flows), append(a.flows, &flow[T]{account: a, class: class, rank: c.Rank, returning: c.returning})
	}
	f := a.flows[at]
	c.flow, c.inFlow = f, insertByArrival(&f.calls, c)
	if f.queue == nil {
		t.activate(f)
	}
}

func (t *Tree[T]) leaveFlow(c *Call[T]) {
	c.flow.calls.Remove(c.inFlow)
	if c.inFlow = nil; c.flow.calls.Len() == 0 {
		t.deactivate(c.flow)
	}
}

// Remove takes a waiting call out of the Tree.
func (t *Tree[T]) Remove(c *Call[T]) {
	t.LetPass(c)
	t.take(c)
}

func (t *Tree[T]) take(c *Call[T]) {
	if t.len, c.taken = t.len-1, true; c.inFlow != nil {
		t.leaveFlow(c)
	}
}

// Take removes and returns the call that starts next, of those for whose kind the target has room. It returns nil if there is none.
// hasRoom gets one call of each kind and backend that it must judge. The caller must then call Start, Add or LetPass.
func (t *Tree[T]) Take(hasRoom func(*Call[T]) bool, now time.Time) *Call[T] {
	best := t.fairest(hasRoom)
	if best == nil {
		return nil
	}
	best = cmp.Or(t.shortBefore(best, hasRoom, now), best)
	c := best.next(now)
	if best.passed++; c == best.oldest() {
		best.passed = 0
	}
	t.take(c)
	return c
}

// fairest returns the flow whose turn it is by usage, or nil.
func (t *Tree[T]) fairest(hasRoom func(*Call[T]) bool) *flow[T] {
	best := t.groups[known].first(hasRoom)
	if f := t.firstOfStrangers(hasRoom); f != nil && (best == nil || t.strangersKey() < best.key) {
		best = f
	}
	if best == nil {
		return nil
	}
	for _, f := range best.account.flows {
		if f.queue != nil && f != best && f.finish(t.clock.now) < best.finish(t.clock.now) && hasRoom(f.oldest()) {
			best = f
		}
	}
	return best
}

// shortBefore returns a flow whose short call passes the flow that is due, or nil. A crawler that reuses its addresses looks like many
// light users, so usage alone would put all its expensive calls before the pages of anyone who is more active. Each call that starts in
// its turn therefore lets 1/shortFactor of its cost pass. The shares of named users stay exact.
//
// Waits in the backend can raise the cost of a short kind, and only its next calls can correct that. If no short call waits, a call that
// has waited for long may therefore pass if its kind has lately been short at least once.
func (t *Tree[T]) shortBefore(due *flow[T], hasRoom func(*Call[T]) bool, now time.Time) *flow[T] {
	most := due.kind.Cost() / shortFactor
	mayPass := func(c *Call[T], cost time.Duration) bool {
		return 0 < cost && cost < most && c.Rank <= due.rank && hasRoom(c)
	}
	isShort := func(c *Call[T]) bool { return mayPass(c, c.Kind.Cost()) }
	mayBeShort := func(c *Call[T]) bool {
		return c.Kind != due.kind && now.Sub(c.Arrived) > standingTime && mayPass(c, c.Kind.Least())
	}
	if t.shortCredit > 0 && !due.oldest().Named {
		f := t.fairest(isShort)
		if f == nil {
			f = t.fairest(mayBeShort)
		}
		if f != nil {
			t.shortCredit -= f.kind.Cost()
			return f
		}
	}
	t.shortCredit = min(t.shortCredit, 0) + most
	return nil
}

// first returns a flow of the account with the least usage, or nil.
func (g *group[T]) first(hasRoom func(*Call[T]) bool) (best *flow[T]) {
	for _, q := range g.kinds {
		if f := q.flows[0]; (best == nil || f.hasLessUsage(best)) && hasRoom(f.oldest()) {
			best = f
		}
	}
	return best
}

func (t *Tree[T]) firstOfStrangers(hasRoom func(*Call[T]) bool) *flow[T] {
	less, more := &t.groups[firstCallers], &t.groups[busyStrangers]
	if more.usage.key() < less.usage.key() {
		less, more = more, less
	}
	if f := less.first(hasRoom); f != nil {
		return f
	}
	return more.first(hasRoom)
}

// strangersKey returns the usage by which all strangers compete with one known user.
func (t *Tree[T]) strangersKey() float64 {
	now := t.clock.now
	sum := t.groups[firstCallers].usage.value(now) + t.groups[busyStrangers].usage.value(now)
	return usage{sum / float64(max(t.groups[known].waiting, 1)), now}.key()
}

// Start charges a call that is not in the Tree with its expected cost. The caller must then call End.
func (t *Tree[T]) Start(c *Call[T], cost time.Duration, now time.Time) {
	t.identify(c, now)
	t.LetPass(c)
	t.clock.advance(now, t.groups[known].waiting+t.groups[busyStrangers].waiting+t.groups[firstCallers].waiting)
	c.charged = usage{cost.Seconds(), t.clock.now}
	t.charge(c, c.charged.sum)
}

// End corrects the charge of a call. served means that the backend has done its work, and answered that its client was still there.
func (t *Tree[T]) End(c *Call[T], cost time.Duration, served, answered bool, now time.Time) {
	correction := cost.Seconds() - c.charged.sum
	if correction < 0 { // the charge has faded meanwhile
		correction = usage{correction, c.charged.at}.value(t.clock.now)
	}
	t.charge(c, correction)
	if answered && c.flow != nil {
		c.flow.answered.add(now)
	}
	if !served {
		return
	}
	t.urls.served(c.URL)
	if c.user.servedAt.IsZero() {
		c.user.servedAt = now
	} else if c.own.waiting > 0 && now.Sub(c.user.servedAt) >= strangerTime {
		t.promote(c.own)
	}
}

func (t *Tree[T]) charge(c *Call[T], seconds float64) {
	now := t.clock.now
	c.own.charge(seconds/c.Weight, now)
	if c.payer != c.own {
		c.payer.charge(seconds, now)
	}
	t.groups[c.payer.group].usage.add(seconds, now)
	if c.flow != nil {
		c.flow.usage.add(seconds, now)
	}
}

// GaveUp records that the client of a call has left after a long wait.
func (t *Tree[T]) GaveUp(c *Call[T], now time.Time) {
	if chain := t.chains[chainID{c.person, c.Scope, c.Rank}]; c.Unsafe && chain != nil && chain.Len() > fewWrites {
		t.dropOrder(chain)
	}
	if c.flow != nil {
		c.flow.patience.Record(now.Sub(c.Arrived), now)
	}
}

// Refile moves the calls of a kind that has been split to the flows of their present kinds.
func (t *Tree[T]) Refile(split *kinds.Kind, kindOf func(*Call[T]) *kinds.Kind) {
	var calls []*Call[T]
	for i := range t.groups {
		for _, q := range t.groups[i].kinds {
			if q.kind == split {
				calls = q.appendCalls(calls)
			}
		}
	}
	for _, c := range calls {
		if c.Kind = kindOf(c); c.Kind != split {
			t.leaveFlow(c)
			t.joinFlow(c)
		}
	}
}

func (q *kindQueue[T]) appendCalls(calls []*Call[T]) []*Call[T] {
	for _, f := range q.flows {
		for e := f.calls.Front(); e != nil; e = e.Next() {
			calls = append(calls, e.Value.(*Call[T]))
		}
	}
	return calls
}
