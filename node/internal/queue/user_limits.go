package queue

import (
	"cmp"
	"maps"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
)

// A tenant queue whose first call is above a limit of its user is blocked: it leaves the fair queue as if it had no work, before it
// takes a slot, a quota or a backend. All blocked queues of a user return when one of the user's calls ends or their wait is over.
// They return in the order in which they were blocked, so the user's API keys and models take turns.

const (
	// maxBlock bounds a wait for midnight, because timers do not follow a wall clock that is set.
	maxBlock = time.Minute
	// yieldCheck is how soon a queue notices that the call for which it leaves a slot has been withdrawn.
	yieldCheck = time.Second
	// peerCheck is how soon a queue notices that the user's calls on another node have ended.
	peerCheck = 100 * time.Millisecond
	// minPruneUsers is the number of users below which idle ones are kept.
	minPruneUsers = 1024
	// unrampedRPS is a Metering.StartRPS that delays nothing.
	unrampedRPS = 1e6
)

// userLimits holds a target's users that have limits. Its maps are nil until there is one.
type userLimits struct {
	byKey   map[userlimit.Key]*user
	charges map[*Place]userlimit.Charge // of the running calls
	blocked map[*tenantQueue]*user
	pruneAt int       // number of users at which idle ones are next dropped
	dueAt   time.Time // not after any user.dueAt
}

type user struct {
	userlimit.Account
	blocked []*tenantQueue
	dueAt   time.Time // when they return
	// cleared is a waiting client's call that the user's limits have allowed and its model's limits have not. It keeps its turn, or else
	// a batch for another model would take each slot of the user first.
	cleared *Place
}

func userKey(p *pace.Price) userlimit.Key { return userlimit.Key{Route: p.Route, User: p.User} }

// meterForUsers enables the metering of a target whose users have limits, because only a job's price names its user.
func (q *Queue) meterForUsers(name string, s pace.Settings) pace.Settings {
	if !s.Metering.Enabled() && q.cfg.Users != nil && q.cfg.Users.Covers(name) {
		s.Metering.StartRPS = unrampedRPS
	}
	return s
}

// userOf returns the user of a job, or nil if the job is not priced or the user has no limits.
func (t *target) userOf(p *Place, now time.Time) *user {
	if p.price == nil {
		return nil
	}
	all, key := &t.users, userKey(p.price)
	limits := t.q.cfg.Users.LimitsOf(key)
	if limits == (userlimit.Limits{}) {
		return nil
	}
	if all.byKey == nil {
		all.byKey, all.charges, all.blocked = map[userlimit.Key]*user{}, map[*Place]userlimit.Charge{}, map[*tenantQueue]*user{}
	}
	u := all.byKey[key]
	if u == nil {
		if len(all.byKey) >= all.pruneAt {
			maps.DeleteFunc(all.byKey, func(_ userlimit.Key, u *user) bool { return len(u.blocked) == 0 && u.Idle(now) })
			all.pruneAt = max(minPruneUsers, 2*len(all.byKey))
		}
		u = new(user)
		all.byKey[key] = u
	}
	u.SetLimits(limits, now)
	return u
}

// call describes a priced job to the user's account.
func (u *user) call(p *Place) userlimit.Call {
	if c := u.cleared; c != nil && !c.headsWindow() {
		u.cleared = nil
	}
	call := userlimit.Call{Input: p.price.InputTokens, MaxOutput: p.price.MaxOutputTokens, Cleared: p == u.cleared}
	if c := u.cleared; c != nil {
		otherModel := p.price.Key != c.price.Key
		urgent := p.price.ClientWaits || p.tenantQueue.rank() < c.tenantQueue.rank()
		call.Yields = otherModel && !urgent
	}
	return call
}

func (p *Place) headsWindow() bool { return p.state == waiting && p.tenantQueue.next() == p }

// userWait returns the limit of its user that delays a job.
func (t *target) userWait(p *Place, now time.Time) (_ userlimit.Wait, delayed bool) {
	u := t.userOf(p, now)
	if u == nil {
		return userlimit.Wait{}, false
	}
	u.Elsewhere = t.q.cfg.Users.Peers.Elsewhere(userKey(p.price), now)
	w := u.Wait(u.call(p), t.q.cfg.Users.TokensToday(p.price.Route, p.price.User, now), now)
	return w, w.Reason != waitreason.None
}

func (t *target) userAllows(p *Place, now time.Time) bool {
	_, delayed := t.userWait(p, now)
	return !delayed
}

// keepUserTurn records that a job which its user's limits allow has to wait for its API key or a backend.
func (t *target) keepUserTurn(p *Place, now time.Time) {
	if u := t.userOf(p, now); u != nil && u.cleared == nil && p.price.ClientWaits {
		u.cleared = p
	}
}

// blockForUser blocks l if its first job is above a limit of its user, and reports whether it did. l's flow is due for a dispatch.
func (t *target) blockForUser(l *tenantQueue, now time.Time) bool {
	w, delayed := t.userWait(l.next(), now)
	if !delayed {
		return false
	}
	all, u := &t.users, t.users.byKey[userKey(l.firstPrice())]
	wait := min(cmp.Or(w.For, maxBlock), maxBlock)
	if u.cleared != nil {
		wait = min(wait, yieldCheck)
	}
	if u.Elsewhere != (userlimit.Load{}) {
		wait = min(wait, peerCheck)
	}
	due := now.Add(wait)
	if len(u.blocked) == 0 || due.Before(u.dueAt) {
		u.dueAt = due
	}
	if len(all.blocked) == 0 || due.Before(all.dueAt) {
		all.dueAt = due
	}
	if all.blocked[l] != u {
		all.blocked[l], u.blocked = u, append(u.blocked, l)
	}
	t.pace.Skip(now)
	l.flow().Waits.Record(w.Reason, now)
	t.arm(now, wait)
	return true
}

// unblock returns a user's blocked queues to the fair queue.
func (t *target) unblock(u *user, now time.Time) {
	for _, l := range u.blocked {
		delete(t.users.blocked, l)
		l.flow().Waits.Record(waitreason.None, now)
		if l.firstInBranch() != nil {
			t.ready(l)
		}
	}
	clear(u.blocked)
	u.blocked = u.blocked[:0]
}

// checkBlocked unblocks the users that are due, and arms the timer for the others.
func (t *target) checkBlocked(now time.Time) {
	all := &t.users
	if len(all.blocked) > 0 && !now.Before(all.dueAt) {
		all.dueAt = now.Add(maxBlock)
		for _, u := range all.blocked {
			if !now.Before(u.dueAt) {
				t.unblock(u, now)
			} else if u.dueAt.Before(all.dueAt) {
				all.dueAt = u.dueAt
			}
		}
	}
	if len(all.blocked) > 0 {
		t.arm(now, all.dueAt.Sub(now))
	}
}

// chargeUser counts a running job against the limits of its user.
func (t *target) chargeUser(p *Place, now time.Time) {
	if u := t.userOf(p, now); u != nil {
		if u.cleared == p {
			u.cleared = nil
		}
		t.users.charges[p] = u.Start(u.call(p), now)
	}
}

// settleUser ends the charge of a permit, and reports whether it had one. The caller must then call schedule.
func (t *target) settleUser(turn *Turn) bool {
	charge, ok := t.users.charges[turn.place]
	if ok {
		delete(t.users.charges, turn.place)
		u, now := t.users.byKey[userKey(turn.place.price)], time.Now()
		u.End(charge, int64(turn.tokens), now)
		t.unblock(u, now)
	}
	return ok
}

// reloadUsers applies new limits to the blocked queues, and to the calls that have started without any.
func (t *target) reloadUsers(now time.Time) {
	for _, u := range t.users.blocked {
		t.unblock(u, now)
	}
	if t.q.cfg.Users == nil || !t.q.cfg.Users.Covers(t.name) {
		return
	}
	for _, p := range t.present {
		if _, charged := t.users.charges[p]; p.state == running && !charged {
			t.chargeUser(p, now)
		}
	}
}

// CountTokens adds the tokens of a request to what the permit has used of its user's limits. Call it before Release.
func (t *Turn) CountTokens(n int64) { t.tokens = int32(min(int64(t.tokens)+n, math.MaxInt32)) }
