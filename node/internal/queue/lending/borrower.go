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
)

const (
	// linger is how long a node keeps asking after its last job waited. Borrowing empties the queue, so without this delay a
	// steady load would lose its leases again and again.
	linger = 5 * time.Second
	// askInterval is how often a node asks a peer from which it holds no lease.
	askInterval = time.Second
	// askTimeout bounds one request.
	askTimeout = time.Second
)

// borrowed is a lease that this node holds.
type borrowed struct {
	granted Amount
	until   time.Time
	// slots is granted.Slots plus the slots of earlier grants that requests in flight still occupy.
	slots int
}

// peer is the state of the requests to one lender.
type peer struct {
	askedAt time.Time
	pending int // requests in flight
}

// releaseSlots forgets the slots of earlier grants that are free again. excess is the number of requests in flight beyond the
// node's current concurrency limit.
func (a *account) releaseSlots(excess int) {
	for _, id := range slices.Sorted(maps.Keys(a.borrowed)) {
		lease := a.borrowed[id]
		occupied := min(lease.slots-lease.granted.Slots, excess)
		excess -= occupied
		lease.slots = lease.granted.Slots + occupied
	}
}

// occupySlots borrows from peers that have just joined the part of excess that no lease covers. Those requests started while the
// peers' shares belonged to this node.
func (a *account) occupySlots(joined []string, excess int) {
	for _, lease := range a.borrowed {
		excess -= lease.slots - lease.granted.Slots
	}
	for _, id := range joined {
		if excess > 0 && a.borrowed[id] == nil {
			a.borrowed[id] = &borrowed{slots: min(excess, a.terms.slots())}
			excess -= a.borrowed[id].slots
		}
	}
}

// joinedPeers returns the peers that have joined within the last lease term. The node count follows the member list with a short delay.
func (l *Leases) joinedPeers(now time.Time) (joined []string) {
	ids := l.cfg.Peers.PeerIDs()
	maps.DeleteFunc(l.listedAt, func(id string, _ time.Time) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if _, listed := l.listedAt[id]; !listed {
			l.listedAt[id] = now
		}
		if now.Sub(l.listedAt[id]) < lenderTerm {
			joined = append(joined, id)
		}
	}
	return joined
}

// dueRequests returns the next requests for each peer that is due for some.
func (l *Leases) dueRequests(now time.Time) (due []request) {
	maps.DeleteFunc(l.peers, func(_ string, p *peer) bool { return p.pending == 0 && now.Sub(p.askedAt) >= askInterval })
	if len(l.accounts) == 0 {
		return nil
	}
	for _, id := range l.lenders() {
		recent := l.peers[id]
		if recent != nil && recent.pending > 0 {
			continue
		}
		renewals, fresh := l.claims(id, now)
		if len(renewals) == 0 && (len(fresh) == 0 || recent != nil) {
			continue
		}
		l.peers[id] = &peer{askedAt: now}
		for claims := range slices.Chunk(append(renewals, fresh...), maxClaims) {
			due = append(due, request{From: l.cfg.SelfID, Sequence: now.UnixNano(), Claims: claims, lender: id, sent: now})
			l.peers[id].pending++
		}
	}
	for _, a := range l.accounts { // an ended lease has now been reported once, or its lender is unreachable
		maps.DeleteFunc(a.borrowed, func(_ string, b *borrowed) bool { return b.granted == Amount{} && b.slots == 0 })
	}
	return due
}

// lenders returns the IDs of the nodes to ask. The owner of a route also asks the crashed members that still have a share.
func (l *Leases) lenders() []string {
	ids := l.cfg.Peers.PeerIDs()
	counted := 0
	for key := range l.owned {
		counted = max(counted, l.cfg.Limits.Terms(key).Nodes-1-len(ids))
	}
	if counted > 0 {
		vanished := l.cfg.Peers.Vanished()
		ids = append(ids, vanished[max(len(vanished)-counted, 0):]...)
	}
	return append(ids, l.foreignLenders()...)
}

// claims returns the claims for the leases that this node holds from a peer, and the claims for new leases.
func (l *Leases) claims(id string, now time.Time) (renewals, fresh []claim) {
	for key, a := range l.accounts {
		c := claim{Key: key, Terms: a.terms}
		if isForeign(id) {
			c.Want = a.terms.Regions > 1 && now.Before(a.needUntil)
		} else {
			c.Want = a.terms.Nodes > 1 && now.Before(a.wantUntil)
			c.Owner = l.owned[key]
			c.Standby = c.Owner && !now.Before(a.needUntil)
		}
		own := a.terms.slots() - a.applied.Lent.Slots
		hasAll := a.terms.MaxConcurrent > 0 && own >= a.terms.MaxConcurrent
		c.WantLastSlot = c.Want && !hasAll && (c.Owner || a.demand.InFlight >= own)
		if lease := a.borrowed[id]; lease != nil {
			c.Holding = Amount{lease.granted.Shares, lease.slots}
			renewals = append(renewals, c)
		} else if c.Want {
			fresh = append(fresh, c)
		}
	}
	return renewals, fresh
}

// ask sends a request to a peer and replaces the leases from that peer with its grants.
func (l *Leases) ask(ctx context.Context, req request) {
	id := req.lender
	grants, err := l.exchange(ctx, id, req)
	if err != nil {
		l.cfg.Logger.DebugContext(ctx, "lease request failed", "member", id, "error", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peers[id].pending--
	if errors.Is(err, syscall.ECONNREFUSED) {
		grants = abandonedShares(req.Claims)
	}
	for i, grant := range grants {
		c := req.Claims[i]
		a := l.accounts[c.Key]
		if a == nil || a.terms != c.Terms || a.borrowed[id] == nil && grant == (Amount{}) {
			continue
		}
		lease := &borrowed{granted: grant, until: req.sent.Add(borrowerTerm), slots: grant.Slots}
		if before := a.borrowed[id]; before != nil {
			lease.slots = max(lease.slots, before.slots)
		}
		a.borrowed[id] = lease
		l.settle(c.Key, a, time.Now())
	}
}

// abandonedShares returns the grants from a peer without a process. Only a route's owner gets one, so that no share is taken twice.
func abandonedShares(claims []claim) []Amount {
	grants := make([]Amount, len(claims))
	for i, c := range claims {
		if c.Owner && !c.Terms.Local.Lenient { // a lenient limit is soon divided without the peer
			grants[i] = Amount{Shares: Lendable, Slots: c.Terms.slots()}
		}
	}
	return grants
}

// exchange sends a request and returns one grant for each claim.
func (l *Leases) exchange(ctx context.Context, id string, req request) ([]Amount, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	body, err := l.post(ctx, id, req)
	if err != nil {
		return nil, err
	}
	var resp response
	if err := json.Unmarshal(body, &resp); err != nil {
		return nil, err
	}
	invalid := func(a Amount) bool { return a.invalid(isForeign(id)) }
	if len(resp.Grants) != len(req.Claims) || slices.ContainsFunc(resp.Grants, invalid) {
		return nil, fmt.Errorf("the response must have %d valid grants, got %.200s", len(req.Claims), body)
	}
	return resp.Grants, nil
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
