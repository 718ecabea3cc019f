package routes

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/upload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Nodes sign whole bodies, so an upload streams to the backend from the node that has received it. It leaves that node only if it
// cannot be sent from there.

// FailsOver reports whether an upload should be read whole, so that it can go to another region. No backend must have seen it, and
// either an attempt has failed or no local backend is up. body may be nil.
func (s *Service) FailsOver(route *routing.Route, body *upload.Body, failed bool) bool {
	if body == nil || !route.HasRegions() || body.Spent() {
		return false
	}
	fits := route.MaxBodyBytes == 0 || body.Size() <= route.MaxBodyBytes
	local, region := s.cfg.Pools.Up(route.Pool)
	return fits && region && (failed || !local)
}

// HasOwnSlots reports whether this node has a share of a route's concurrency limit. If not, an upload needs HoldSlot.
func (s *Service) HasOwnSlots(route *routing.Route) bool {
	return route.Pool != "" || s.cfg.DividesSlots(job.Lane{Target: job.TargetOf(route.URL)}.Host())
}

// usesOwnersSlot reports whether the request is an upload for which another node may hold a slot. This node must then not claim the route,
// because it may not have the news of the owner's claim yet.
func (r *webRequest) usesOwnersSlot() bool {
	return r.client.Transfer.Upload != nil && r.route.Pool == "" && r.service.RemoteOwner(r.route) != ""
}

// HoldSlot queues a stand-in for an upload that the given member will send. When the stand-in gets a slot, HoldSlot calls granted. It
// keeps the slot until ctx ends, the member stops responding or this node drains. The error is that of Do.
func (s *Service) HoldSlot(ctx context.Context, route *routing.Route, q *job.Request, member string, granted func()) error {
	var client Client
	if err := s.prepare(ctx, route, &client, q); err != nil {
		return err
	}
	q.Call.Streamed = true
	r := &webRequest{waiter: s.newWaiter(route, client, q), ctx: ctx, request: q}
	if err := r.withholding(q, r.enterQueue); err != nil {
		return err
	}
	defer r.leaveQueue(nil)
	permit, _, err := r.awaitPermit(nil)
	r.unregister()
	r.gaveUp = true // only the member keeps a record
	if permit == nil {
		return err
	}
	defer r.guest.Done(permit, queue.Ended)
	defer permit.Release(pace.Signal{})
	if s.isDraining() {
		return fault.New(fault.Draining, "the node is draining")
	}
	granted()
	for !s.cfg.Cluster.Unreachable(member) { // the connection of a frozen process stays open
		select {
		case <-time.After(pollInterval):
		case <-s.draining:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}
