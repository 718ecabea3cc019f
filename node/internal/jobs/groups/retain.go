package groups

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A follower holds its members by a lease on their minimum retention, which every part of the node already respects:
// the expiry, the history, the copies and the handoff. The lease also reaches the members on other nodes, and it needs
// no release, so a follower that is lost holds nothing for long.

// lease describes the finished members of a group whose retention this node has extended.
type lease struct {
	bytes int64
	until time.Time
}

// errNoRoom is logged for a group whose members are left to expire.
var errNoRoom = errors.New("awaited members take over half of the store, so those of a large group expire")

// retainRounds is how many times in a minimum retention the followers renew the lease. Each lease covers two rounds.
const retainRounds = 4

// retaining returns the query of a follower.
func (s *Service) retaining(ref Ref) Query {
	return Query{Group: ref, RetainFor: 2 * s.MinRetention / retainRounds}
}

// retainInRounds renews the leases until ctx ends. It also wakes each group, in case a member has left the store
// without a call of Left.
func (s *Service) retainInRounds(ctx context.Context) {
	for ctxtime.Sleep(ctx, s.MinRetention/retainRounds) {
		s.forgetCancellations()
		s.forgetLeases()
		var searches errgroup.Group
		searches.SetLimit(maxParallel)
		for _, ref := range s.awaitedGroups() {
			searches.Go(func() error {
				s.search(ctx, s.retaining(ref))
				s.withGroup(ref.Hash, func(g *group) {
					g.settled = nil
					s.wake(g)
				})
				return nil
			})
		}
		_ = searches.Wait() // they return no error
	}
}

// members returns the members of a group on this node, and renews their lease.
func (s *Service) members(ctx context.Context, q Query) ([]Member, error) {
	stored, err := s.Store.Members(ctx, q.Group.Hash)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	members := make([]Member, 0, len(stored))
	var due []job.ID
	var oldest time.Duration
	var size int64
	for _, m := range stored {
		ended := m.Status.Ended()
		expired := ended && m.ExpiresAt <= now.UnixMilli() && m.Webhook != job.WebhookPending
		switch {
		case ended && m.ExpiresAt == m.EndedAt, expired && q.RetainFor == 0:
			continue // the former was discarded
		case ended && q.RetainFor > 0 && m.MinExpiry < now.Add(q.RetainFor).UnixMilli():
			due = append(due, m.ID)
			oldest = max(oldest, now.Sub(time.UnixMilli(m.EndedAt)))
		}
		size += m.Bytes
		members = append(members, Member{
			ID: m.ID, Key: m.Key, Status: m.Status, Redriven: m.Redriven, Deadline: m.Deadline,
		})
	}
	// The lease grows with the wait, so a member is rewritten only a few times in a day.
	until := now.Add(2*q.RetainFor + oldest/retainRounds)
	if len(due) == 0 || !s.admitLease(ctx, q.Group.Hash, lease{size, until}) {
		return members, nil
	}
	if err := s.Store.Retain(ctx, due, until); err != nil && ctx.Err() == nil {
		s.failures.Raise(ctx, err) // the next round tries again
	}
	if s.Copies != nil {
		s.Copies.MarkChanged(due)
	}
	return members, nil
}

// admitLease reports whether a group may keep its members. Leases get half of the store, because a store that they fill
// starts no job, and so would never end them. Beyond that, the larger groups lose theirs.
func (s *Service) admitLease(ctx context.Context, group job.GroupHash, l lease) bool {
	room := s.StoreLimit() / 2
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leased += l.bytes - s.leases[group].bytes
	s.leases[group] = l
	if room == 0 || s.leased <= room || l.bytes < s.leased/int64(len(s.leases)) {
		return true
	}
	s.leased -= l.bytes
	delete(s.leases, group)
	s.failures.Raise(ctx, errNoRoom)
	return false
}

// forgetLeases drops the leases that have ended.
func (s *Service) forgetLeases() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for group, l := range s.leases {
		if time.Now().After(l.until) {
			s.leased -= l.bytes
			delete(s.leases, group)
		}
	}
}
