package fairtree

import (
	"container/heap"
	"slices"
	"time"
)

const (
	// strangerTime is how long a user remains a stranger after the first response.
	strangerTime = 5 * time.Second
	// firstCalls is the number of a stranger's calls that wait in a shared account.
	firstCalls = 5
	// peoplePerUser bounds the accounts, and so the weight, that cookies add to those of one user.
	peoplePerUser = 16
)

// The groups of accounts.
const (
	known = iota
	busyStrangers
	firstCallers
	groups
)

// group is a set of accounts that compete by their own usage.
type group[T any] struct {
	usage   usage
	waiting int // accounts with a waiting call
	kinds   []*kindQueue[T]
}

// account is one user or person, or the first calls of many strangers.
type account[T any] struct {
	usage usage // divided by the weight
	key   float64
	group int
	// flows is empty while no call waits, so their usage counts only within a backlog.
	flows   []*flow[T]
	waiting int // flows with a call

	calls    int // up to firstCalls+1
	servedAt time.Time
}

// accountsOf returns the account of a call's sender, and the one in which the call waits.
func (t *Tree[T]) accountsOf(c *Call[T], now time.Time) (own, payer *account[T]) {
	user := t.account(c.User)
	person, lasting := t.person(c.Cookies)
	own = user
	if person != 0 && !c.Named {
		own = t.account(c.User + 1 + person%peoplePerUser)
	}
	user.calls = min(user.calls+1, firstCalls+1)
	c.user, c.person = user, c.User+lasting
	if c.Named || !user.servedAt.IsZero() && now.Sub(user.servedAt) >= strangerTime {
		t.promote(own)
	}
	if own.group == known || user.calls > firstCalls || c.Rank != NormalRank {
		return own, own
	}
	shared := 2 * t.urls.level(c.URL)
	if c.Browser {
		shared++
	}
	t.shared[shared].group = firstCallers
	return own, &t.shared[shared]
}

func (t *Tree[T]) account(id uint64) *account[T] {
	a, ok := t.accounts.get(id)
	if !ok {
		a = &account[T]{group: busyStrangers}
		a.key = a.usage.key()
		t.accounts.put(id, a)
	}
	return a
}

// promote makes a stranger's account a known one, with the calls that wait in it.
func (t *Tree[T]) promote(a *account[T]) {
	if a.group == known {
		return
	}
	flows := slices.DeleteFunc(slices.Clone(a.flows), func(f *flow[T]) bool { return f.queue == nil })
	for _, f := range flows {
		t.deactivate(f)
	}
	a.group, a.flows = known, flows
	for _, f := range flows {
		t.activate(f)
	}
}

// charge adds to the account's usage, and moves its flows in their heaps.
func (a *account[T]) charge(seconds, now float64) {
	a.usage.add(seconds, now)
	a.key = a.usage.key()
	for _, f := range a.flows {
		if f.queue != nil {
			f.key = a.key
			heap.Fix(f.queue, f.index)
		}
	}
}

// activate puts a flow into the heap of its kind.
func (t *Tree[T]) activate(f *flow[T]) {
	g := &t.groups[f.account.group]
	at := slices.IndexFunc(g.kinds, func(q *kindQueue[T]) bool { return q.class == f.class })
	if at < 0 {
		at, g.kinds = len(g.kinds), append(g.kinds, &kindQueue[T]{class: f.class})
	}
	t.activations++
	f.queue, f.key, f.activation = g.kinds[at], f.account.key, t.activations
	heap.Push(f.queue, f)
	if f.account.waiting++; f.account.waiting == 1 {
		g.waiting++
	}
}

func (t *Tree[T]) deactivate(f *flow[T]) {
	a, g, q := f.account, &t.groups[f.account.group], f.queue
	heap.Remove(q, f.index)
	if f.queue = nil; len(q.flows) == 0 {
		g.kinds = slices.DeleteFunc(g.kinds, func(other *kindQueue[T]) bool { return other == q })
	}
	if a.waiting--; a.waiting == 0 {
		a.flows = nil
		g.waiting--
	}
}
