package lending

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// linger is how long a node keeps asking after its last job waited. Borrowing empties the queue, so without this delay a
	// steady load would lose its leases again and again.
	linger = 5 * time.Second
	// askInterval is how often a node asks a peer from which it holds no lease.
	askInterval = time.Second
	// standbyMargin is how long before its end a route's owner renews a lease that it does not need at present.
	standbyMargin = 2*tick + tick/2
	// askTimeout bounds one request.
	askTimeout = time.Second
	// memberPatience and regionPatience are how long a node without a slot looks for one that has a slot. The shares of
	// a lost member or region are divided sooner, so only nodes that disagree on the limit or on the members wait that
	// long.
	memberPatience = 20 * time.Second
	regionPatience = time.Minute + memberPatience
)

// borrowed is a lease that this node holds.
type borrowed struct {
	granted Amount
	until   time.Time
	// slots is granted.Slots plus the slots of earlier grants that requests in flight still occupy.
	slots int
	owned int // the lender's share of the slots
}

// peer is the state of the requests to one lender.
type peer struct {
	askedAt time.Time    // for all limits
	pending int          // requests in flight
	allDue  bool         // the next requests cover all limits
	due     map[Key]bool // the limits that do not wait for a tick; the value is claim.Prompt
}

// hurry makes the node send a peer its claim on a limit as soon as no request to that peer is in flight.
func (l *Leases) hurry(id string, key Key) {
	if p := l.peers[id]; p != nil {
		if _, isDue := p.due[key]; !isDue {
			p.due[key] = false
		}
		chans.Notify(l.wake)
	}
}

// prompt makes a borrower send its claim on a limit at once.
func (l *Leases) prompt(id string, key Key) {
	if p := l.peers[id]; p != nil {
		p.due[key] = true
		chans.Notify(l.wake)
	}
}

// releaseSlots returns the slots of earlier grants that are free again, and the leases that have ended. It returns the
// number of requests in flight whose slots no node counts as its own or as lent.
func (l *Leases) releaseSlots(key Key, a *account, now time.Time) (orphans int) {
	excess := a.current.Excess
	if a.terms != (Terms{}) {
		orphans = excess - min(a.applied.Lent.Slots, a.terms.Slots())
	}
	for _, id := range slices.Sorted(maps.Keys(a.borrowed)) {
		lease := a.borrowed[id]
		before := lease.slots
		occupied := min(lease.slots-lease.granted.Slots, excess)
		excess -= occupied
		lease.slots = lease.granted.Slots + occupied
		if now.Before(lease.until) {
			orphans -= min(occupied, lease.owned)
		}
		hasEnded := lease.granted == Amount{} && lease.slots == 0
		if hasEnded {
			delete(a.borrowed, id)
		}
		if hasEnded || lease.slots < before {
			l.hurry(id, key)
		}
	}
	return max(orphans, 0)
}

// reportChanges sends the claim on a limit to all lenders if it has news for which they must not wait.
func (l *Leases) reportChanges(key Key, a *account, orphans int) {
	starved := a.current.Waiting && a.lacksOwnSlot() && a.firstLender() == ""
	finished := a.askedForTurn && !a.current.Waiting && a.current.InFlight == 0
	if (starved && !a.starved) || finished || orphans > a.orphans {
		a.askedForTurn = false
		for id := range l.peers {
			if !isForeign(id) || a.terms.Regions > 1 {
				l.hurry(id, key)
			}
		}
	}
	a.starved, a.orphans = starved, orphans
}

// listLenders updates l.peers, and marks the claims on all limits as due. The owner of a route also asks the crashed
// members that still have a share.
func (l *Leases) listLenders() {
	ids := l.cfg.Peers.PeerIDs()
	counted := 0
	for key := range l.owned {
		counted = max(counted, l.cfg.Limits.Terms(key).Nodes-1-len(ids))
	}
	if counted > 0 {
		vanished := l.cfg.Peers.Vanished()
		ids = append(ids, vanished[max(len(vanished)-counted, 0):]...)
	}
	ids = append(ids, l.foreignLenders()...)
	maps.DeleteFunc(l.peers, func(id string, p *peer) bool { return p.pending == 0 && !slices.Contains(ids, id) })
	for _, id := range ids {
		if l.peers[id] == nil {
			l.peers[id] = &peer{due: map[Key]bool{}}
		}
		l.peers[id].allDue = true
	}
}

// dueRequests returns the next requests for each peer that has none in flight. A claim must not overtake the response
// to an earlier one, or it would understate what the node holds.
func (l *Leases) dueRequests(now time.Time) (due []request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sequence = max(l.sequence+1, now.UnixNano())
	for id, p := range l.peers {
		if p.pending > 0 {
			continue
		}
		for claims := range slices.Chunk(l.dueClaims(id, p, now), maxClaims) {
			due = append(due, request{From: l.cfg.SelfID, Sequence: l.sequence, Claims: claims, lender: id, sent: now})
			p.pending++
		}
	}
	return due
}

// dueClaims returns the claims to send to a peer. Those for new leases go with the renewals, or once in askInterval.
func (l *Leases) dueClaims(id string, p *peer, now time.Time) (claims []claim) {
	if p.allDue {
		renews := false
		for key, a := range l.accounts {
			c := l.claimOn(key, id, now)
			_, isDue := p.due[key]
			lease := a.borrowed[id]
			switch {
			case isDue:
			case lease != nil && c.Standby && lease.until.Sub(now) > standbyMargin: // the lender prompts if it must
			case lease != nil || c.Want || a.keepsInTouch(id, now):
				claims = append(claims, c)
				renews = renews || lease != nil
			}
		}
		if !renews && now.Sub(p.askedAt) < askInterval {
			claims = nil
		} else if len(claims) > 0 {
			p.askedAt = now
		}
	}
	for key, prompts := range p.due {
		c := l.claimOn(key, id, now)
		c.Prompt = prompts
		claims = append(claims, c)
	}
	p.allDue = false
	clear(p.due)
	return claims
}

// keepsInTouch reports whether a peer gets a claim that wants nothing: to learn of orphans, or to show if it gives
// turns.
func (a *account) keepsInTouch(id string, now time.Time) bool {
	if isForeign(id) && a.terms.Regions < 2 {
		return false
	}
	return a.orphans > 0 || now.Before(a.usedUntil)
}

// claimOn returns the claim on a limit for a peer.
func (l *Leases) claimOn(key Key, id string, now time.Time) claim {
	a := l.account(key)
	c := claim{Key: key, Terms: a.terms, Orphans: a.orphans, WantTurn: a.wantsTurn(id)}
	a.askedForTurn = a.askedForTurn || c.WantTurn
	if isForeign(id) {
		c.Want = a.terms.Regions > 1 && now.Before(a.needUntil)
	} else {
		c.Want = a.terms.Nodes > 1 && now.Before(a.wantUntil)
		c.Owner = l.owned[key]
		c.Standby = c.Owner && !now.Before(a.needUntil)
	}
	own := a.terms.Slots() - a.applied.Lent.Slots
	hasAll := a.terms.MaxConcurrent > 0 && own >= a.terms.MaxConcurrent
	c.WantLastSlot = c.Want && !hasAll && (c.Owner || a.terms.Local.Scarce || a.demand.InFlight >= own)
	if lease := a.borrowed[id]; lease != nil {
		c.Holding = Amount{lease.granted.Shares, lease.slots}
	}
	return c
}

// ask sends a request to a peer and replaces the leases from that peer with its grants.
func (l *Leases) ask(ctx context.Context, req request) {
	id := req.lender
	resp, err := l.exchange(ctx, id, req)
	if err != nil {
		l.cfg.Logger.DebugContext(ctx, "lease request failed", "member", id, "error", err)
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		resp = abandonedShares(req.Claims)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peers[id].pending--
	chans.Notify(l.wake) // more claims may have become due
	now := time.Now()
	for i, grant := range resp.Grants {
		c := req.Claims[i]
		a := l.accounts[c.Key]
		if a == nil || a.terms != c.Terms {
			continue
		}
		lease := &borrowed{granted: grant, until: req.sent.Add(borrowerTerm), slots: grant.Slots}
		if resp.ofV0130() {
			lease.owned = a.sawV0130(now)
		} else {
			lease.owned = resp.Owned[i]
		}
		if lease.owned > 0 {
			a.lenderSeenAt = now
		}
		if before := a.borrowed[id]; before != nil {
			lease.slots = max(lease.slots, before.slots)
			a.borrowed[id] = lease
		} else if grant != (Amount{}) {
			a.borrowed[id] = lease
		}
		l.settle(c.Key, a, now)
	}
}

// abandonedShares returns the grants from a peer without a process. Only a route's owner gets one, so that no share is taken twice.
func abandonedShares(claims []claim) response {
	resp := response{Grants: make([]Amount, len(claims)), Owned: make([]int, len(claims))}
	for i, c := range claims {
		if c.Owner && !c.Terms.Local.Lenient { // a lenient limit is soon divided without the peer
			resp.Owned[i] = c.Terms.leastSlots()
			resp.Grants[i] = Amount{Shares: Lendable, Slots: resp.Owned[i]}
		}
	}
	return resp
}

// exchange sends a request. The response has one grant for each claim.
func (l *Leases) exchange(ctx context.Context, id string, req request) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	body, err := l.post(ctx, id, req)
	if err != nil {
		return response{}, err
	}
	var resp response
	if err := json.Unmarshal(body, &resp); err != nil {
		return response{}, err
	}
	invalid := func(a Amount) bool { return a.invalid(isForeign(id)) }
	isComplete := len(resp.Grants) == len(req.Claims) && (resp.ofV0130() || len(resp.Owned) == len(req.Claims))
	if !isComplete || slices.ContainsFunc(resp.Grants, invalid) {
		return response{}, fmt.Errorf("the response must have %d valid grants, got %.200s", len(req.Claims), body)
	}
	return resp, nil
}

// dropBorrowed ends all borrowed leases, because nothing expires them after Run has returned.
func (l *Leases) dropBorrowed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, a := range l.accounts {
		clear(a.borrowed)
		l.settle(key, a, time.Now())
	}
}
