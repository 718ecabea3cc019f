package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// View is a node's view of the cluster membership. Every membership provider implements it, and package clustertest tests that
// they conform.
//
// A View is usable before its provider runs. Its roster is then unsettled and contains only this node. All methods are safe for
// concurrent use, and only Announce blocks.
type View interface {
	// Roster returns the current snapshot. It is never nil and is immutable; callers must not modify it.
	Roster() *Roster
	// Changes returns a channel that is closed when the roster's epoch increases. To miss no change, call Changes before Roster.
	Changes() <-chan struct{}
	// Announce sets this node's state to s. The local roster has the new state when Announce returns, even on error, and other
	// nodes learn of it soon after. An error means that they may not have been notified yet; the provider keeps trying while it
	// runs.
	Announce(ctx context.Context, s State) error
}

// watchView calls f at once, and then after each change of v and each interval, until ctx ends.
func watchView(ctx context.Context, v View, interval time.Duration, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		changes := v.Changes()
		f()
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-tick.C:
		}
	}
}

// Roster is a snapshot of the cluster membership.
type Roster struct {
	// Epoch increases whenever the members, Self or Unsettled change, except for changes of load. An owner computed for one epoch
	// is valid until the next.
	Epoch uint64
	// Self is this node.
	Self Member
	// Members lists all members, including this node, sorted by ID and without duplicates.
	Members []Member
	// Fixed means that the list is configured, so it shows neither the death nor the state of another member.
	Fixed bool
	// Left lists the IDs of recent members that left gracefully, if the provider can tell that from a crash. A member that was
	// draining when it disappeared also counts as having left, even if it is not listed.
	Left []string
	// Stale is when the provider last received updates, if it is running on its last known membership, and zero otherwise. A
	// stale roster is still reliable, because every node that could reassign its tenants has agreed not to.
	Stale time.Time
	// Unsettled explains to an operator why the roster is not reliable yet, and is nil if it is reliable. A node with an
	// unsettled roster is not ready, and owns and forwards nothing.
	Unsettled error
}

// Member returns the member with the given ID.
func (r *Roster) Member(id string) (Member, bool) { return findMember(r.Members, id) }

// findMember returns the member with the given ID. members must be sorted by ID.
func findMember(members []Member, id string) (Member, bool) {
	i, ok := slices.BinarySearchFunc(members, id, byID)
	if !ok {
		return Member{}, false
	}
	return members[i], true
}

// TakenError is the Roster.Unsettled error of a node whose ID is in use by another live node.
type TakenError struct {
	// ID is the duplicate ID, and Address is the address of the other node.
	ID, Address string
}

func (e *TakenError) Error() string {
	return fmt.Sprintf("the id %s is taken by the node at %s; each node needs its own", e.ID, e.Address)
}
