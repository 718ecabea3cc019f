package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Placement lets a provider override the ranking when it chooses a tenant's owner, for example to keep members within their
// capacity. Implementations must be safe for concurrent use.
type Placement interface {
	// Place returns the owner of key. rank returns the candidates, best first, at the cost of a few hashes. Place returns false
	// if it cannot decide within its own short timeout. The top-ranked candidate is then the owner.
	Place(ctx context.Context, key string, rank func() []Member) (Member, bool)
	// Release removes the assignment of key to owner, because owner is unreachable, draining or not accepting work. Call it
	// before the next Place, which would otherwise return the same owner.
	Release(ctx context.Context, key, owner string)
	// Doubt invalidates the cached owner of key, after a member has named another one.
	Doubt(key string)
}

// Owner is the member that owns a tenant.
type Owner struct {
	Member
	// Local reports whether the owner is this node.
	Local bool
}

// ErrNobody means that no member can own the tenant, because all are draining or have been tried.
var ErrNobody = errors.New("no cluster node can accept this request")

// UnsettledError means that this node cannot choose an owner, because its membership is not reliable yet or the other members
// reject its signature.
type UnsettledError struct{ Err error }

func (e *UnsettledError) Error() string {
	return fmt.Sprintf("the node does not know its cluster yet: %v", e.Err)
}

// Unwrap returns the cause.
func (e *UnsettledError) Unwrap() error { return e.Err }

// OwnersConfig configures Owners.
type OwnersConfig struct {
	// View is required.
	View View
	// Placement optionally overrides the ranking.
	Placement Placement
	// PruneTTL is how long an unreachable member is skipped, unless it responds earlier; 0 means 30 s. A lower value notices a
	// recovered member sooner. A higher value makes fewer clients wait for a dead one. PruneTTL is also how long a member that
	// drops out of the view unannounced remains a candidate.
	PruneTTL time.Duration
	// Sealed makes ownership depend on peer authentication. The node owns nothing until it has checked that the other members
	// accept its signature, and nothing while they reject it. Forwarder.Run performs the check.
	Sealed bool
}

const defaultPruneTTL = 30 * time.Second

// Owners picks the owner of each tenant. It is safe for concurrent use.
type Owners struct {
	placement  Placement
	candidates candidateTracker
	cache      ownerCache
	pruned     prunedSet
	auth       authStatus
	foreign    foreignMembers
}

// NewOwners returns an Owners that picks among the members of c.View.
func NewOwners(c OwnersConfig) *Owners {
	c.PruneTTL = cmp.Or(c.PruneTTL, defaultPruneTTL)
	o := &Owners{
		placement: c.Placement, candidates: candidateTracker{view: c.View, grace: c.PruneTTL}, pruned: newPrunedSet(c.PruneTTL),
	}
	if o.auth.enabled = c.Sealed; c.Sealed {
		o.auth.set(ErrAuthUnchecked)
	}
	return o
}

// Unsettled returns the reason why this node is not ready and currently owns and forwards nothing. It returns nil if the node is
// ready.
func (o *Owners) Unsettled() error { return o.unsettled(o.candidates.view.Roster()) }

func (o *Owners) unsettled(r *Roster) error {
	if r.Unsettled != nil {
		return r.Unsettled
	}
	return o.auth.err()
}

// Of returns the owner of a routing key. Unless a Placement overrides it, the owner is the top-ranked member that is neither
// pruned nor in tried, the IDs of members that could not accept the request. A member that has just dropped out of the view is
// still ranked. A pruned member is chosen only if no other is left. This node owns the empty key. The error is ErrNobody or an
// *UnsettledError.
func (o *Owners) Of(ctx context.Context, key string, tried []string) (Owner, error) {
	f := o.candidates.get()
	if key == "" {
		return Owner{f.roster.Self, true}, nil
	}
	if why := o.unsettled(f.roster); why != nil {
		return Owner{}, &UnsettledError{why}
	}
	if o.placement != nil {
		rank := func() []Member { return o.rank(f, key, tried) }
		if m, ok := o.placement.Place(ctx, key, rank); ok && !slices.Contains(tried, m.ID) {
			return f.owner(m), nil
		}
	}
	if len(tried) == 0 {
		m, ok := o.cache.get(f, key)
		if !ok {
			return Owner{}, ErrNobody
		}
		if !o.pruned.has(m) {
			return f.owner(m), nil
		}
	}
	ranked := o.rank(f, key, tried)
	if len(ranked) == 0 {
		return Owner{}, ErrNobody
	}
	return f.owner(ranked[0]), nil
}

// Successor returns the owner of a routing key, excluding tried, the IDs of members that currently decline the tenant's jobs. If
// a Placement has assigned the key to one of them, Successor releases the assignment, so that all nodes learn of the new owner.
// The excluded members are not pruned, and keep their other tenants.
func (o *Owners) Successor(ctx context.Context, key string, tried []string) (Owner, error) {
	owner, err := o.Of(ctx, key, nil)
	if err != nil || !slices.Contains(tried, owner.ID) {
		return owner, err
	}
	next, err := o.Of(ctx, key, tried)
	if err != nil || o.placement == nil {
		return next, err
	}
	o.placement.Release(ctx, key, owner.ID)
	return o.Of(ctx, key, tried)
}

// Others reports whether any other member can own tenants. Pruned members count.
func (o *Owners) Others() bool {
	f := o.candidates.get()
	return o.unsettled(f.roster) == nil && slices.ContainsFunc(f.members, func(m Member) bool {
		return m.State == Active && m.ID != f.roster.Self.ID
	})
}

// rank returns the result of Rank without the tried members and with the pruned members last.
func (o *Owners) rank(f *candidateSet, key string, tried []string) []Member {
	ranked := slices.DeleteFunc(Rank(f.members, key), func(m Member) bool { return slices.Contains(tried, m.ID) })
	prunedIDs := o.pruned.ids(f)
	last := func(m Member) int {
		if slices.Contains(prunedIDs, m.ID) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(ranked, func(a, b Member) int { return last(a) - last(b) })
	return ranked
}

func (f *candidateSet) owner(m Member) Owner { return Owner{m, m.ID == f.roster.Self.ID} }

// Prune temporarily skips a member that is unreachable or draining. If key is not empty, Prune also releases the member's
// assignment of key. It reports whether the member was newly pruned.
func (o *Owners) Prune(ctx context.Context, id, key string) (fresh bool) {
	if m, ok := o.candidates.get().member(id); ok {
		fresh = o.pruned.add(m)
	}
	if o.placement != nil && key != "" {
		o.placement.Release(ctx, key, id)
	}
	return fresh
}

// Heard records that a member is alive, so that it is no longer skipped.
func (o *Owners) Heard(id string) {
	o.pruned.remove(id)
	o.candidates.markAlive(id)
}

// Pruned returns the sorted IDs of the members that are currently skipped.
func (o *Owners) Pruned() []string { return o.pruned.ids(o.candidates.get()) }

// suspects returns the members to probe: the pruned members, and the missing members that are not pruned.
func (o *Owners) suspects() (skipped, absent []Member) {
	f := o.candidates.get()
	pruned := o.pruned.ids(f)
	for _, id := range pruned {
		if m, ok := f.member(id); ok {
			skipped = append(skipped, m)
		}
	}
	for _, m := range f.missing {
		if !slices.Contains(pruned, m.member.ID) {
			absent = append(absent, m.member)
		}
	}
	return skipped, absent
}
