package failover

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keyorder"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const orderChangesPath = orderPath + "/changes"

// OrderGate extends a region's own gate, which may be nil, to the other regions. New jobs are numbered by the clock, which is exact
// enough between regions, so only their start waits for a search.
func (s *Service) OrderGate(local ordering.Peers) ordering.Peers {
	if local == nil {
		local = keyorder.Gate{}
	}
	return orderGate{local, s}
}

type orderGate struct {
	ordering.Peers
	service *Service
}

// MayStart implements ordering.Peers. A client notices the loss of its region before any node does, so a fleet with automatic
// failover always searches the copies.
func (g orderGate) MayStart(ctx context.Context, first store.OrderEntry) (waitsFor job.ID, ok bool) {
	s := g.service
	if s.awaitsFirstContact() {
		return job.ID{}, false
	}
	spansRegions := s.automatic() && s.hasValkey() || s.Records.MovedWithin(s.QueuedTTL)
	if !spansRegions {
		return g.Peers.MayStart(ctx, first)
	}
	// A job reaches its new region before it leaves the old one, so two searches cannot both miss it.
	if waitsFor, ok = g.search(ctx, first); ok && s.Moving() {
		return g.search(ctx, first)
	}
	return waitsFor, ok
}

// awaitsFirstContact reports whether a node that has just started cannot search the copies of a lost region yet.
func (s *Service) awaitsFirstContact() bool {
	starting := s.automatic() && s.Copies != nil && time.Since(s.startedAt) < 2*statusTTL
	return starting && (!s.hasValkey() || s.Router.Responding() == nil)
}

func (g orderGate) search(ctx context.Context, first store.OrderEntry) (waitsFor job.ID, ok bool) {
	var local sync.WaitGroup
	local.Go(func() { waitsFor, ok = g.Peers.MayStart(ctx, first) })
	next := ordering.Position{Seq: first.Seq, ID: first.ID}
	found, err := g.service.findOrdered(ctx, keylookup.OrderQuery{Key: first.Key, Next: next})
	if local.Wait(); found.First.Before(next) {
		return found.First.ID, false
	}
	return waitsFor, ok && err == nil
}

// findOrdered returns an order key's jobs in the other regions. It returns an error if there may be more.
func (s *Service) findOrdered(ctx context.Context, q keylookup.OrderQuery) (found ordering.Part, _ error) {
	_, local := s.localKeys.get(q.Key)
	cacheable := !s.Moving() // the other regions may be much further away than Valkey
	askNodes := s.Records.MovedWithin(s.QueuedTTL) && (!local || !cacheable)
	regions, _ := s.searchable()
	parts, err := inRegions(regions, func(region string) (part ordering.Part, err error) {
		if s.hasValkey() {
			part, err = s.Copies.Region(region).Ordered(ctx, q.Key)
		}
		if err != nil || !askNodes {
			return part, err
		}
		atNodes, err := ask[ordering.Part](ctx, s.regions(), region, orderPath, q)
		if err != nil && (!s.involved(region, settleTime) || s.silence()[region] > settleTime) {
			return part, nil // as within a cluster, order keys wait only briefly for a node that is down
		}
		if atNodes.First.Before(q.Next) {
			s.Order.Watch(q.Key, region, atNodes.Holder, s.orderFeed(region))
		}
		part.Add(atNodes)
		return part, err
	})
	for _, part := range parts {
		found.Add(part)
	}
	if askNodes && cacheable && err == nil && found.First == nil {
		s.localKeys.set(q.Key, struct{}{})
	}
	return found, err
}

func (s *Service) serveOrder(ctx context.Context, q keylookup.OrderQuery) (found ordering.Part, err error) {
	if s.Order == nil {
		return found, nil
	}
	if s.Keys != nil {
		found, err = s.Keys.FindOrdered(ctx, q)
	}
	if err == nil && s.hasValkey() { // a dead member's jobs are only there, and the other region may use another Valkey
		var copied ordering.Part
		copied, err = s.Copies.Region(s.Region).Ordered(ctx, q.Key)
		found.Add(copied)
	}
	own, ownErr := s.Order.Part(ctx, q.Key, q.Next.Seq)
	found.Add(own)
	return found, errors.Join(err, ownErr)
}

func (s *Service) orderFeed(region string) ordering.Feed {
	return func(ctx context.Context, from ordering.Cursor) ordering.Changes {
		got, _ := call[ordering.Changes](ctx, s.regions(), region, orderChangesPath, from) // zero after a failure
		return got
	}
}

func (s *Service) serveOrderChanges(ctx context.Context, from ordering.Cursor) (got ordering.Changes, _ error) {
	if from.Node == s.NodeID && s.Order != nil {
		got = s.Order.Changes(ctx, from.Next)
	} else if s.Keys != nil {
		got = s.Keys.OrderChanges(ctx, from)
	}
	return got, nil
}
