package fleetjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// Relay sends one request about a job to other nodes. A method returns no Reply if all of them lack the job. The
// Service calls only the methods for the peers that the node has.
type Relay interface {
	// ToMembers asks the other members in turn. The Reply is a 502 if one that may have the job is absent.
	ToMembers() *Reply
	// HoldMembers is ToMembers, but sends nothing to a client unless that is a 200 too long to hold back.
	HoldMembers() *Reply
	// ToRegions asks the other regions. Its errors are those of redirect.Router.Lookup.
	ToRegions() (*Reply, error)
}

// Find serves a request about a job at the node that has the job. here serves it at this node, and fails with NotFound
// if the job is elsewhere. Find may call it twice. The Reply is nil unless another node has responded.
func (s *Service) Find(ctx context.Context, id job.ID, relay Relay, here func() error) (*Reply, error) {
	return s.findJob(ctx, id, relay, func() (*Reply, error) { return s.orAtMembers(relay, here()) })
}

// post is Find for a request of this node. It returns a peer's rejection as a *PeerError.
func (s *Service) post(ctx context.Context, c jobCall, here func() error) (*Reply, error) {
	reply, err := s.Find(ctx, c.id, s.newPeerRequest(ctx, http.MethodPost, c), here)
	if err := cmp.Or(err, checkReply(ctx, reply)); err != nil {
		return nil, err
	}
	return reply, nil
}

// checkReply is Reply.err, but reports the end of ctx in place of the failure that it has caused.
func checkReply(ctx context.Context, r *Reply) error {
	if err := r.err(); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// orAtMembers asks the members if err shows that this node lacks a job.
func (s *Service) orAtMembers(relay Relay, err error) (*Reply, error) {
	if s.cfg.Cluster != nil && is(err, fault.NotFound) {
		if reply := relay.ToMembers(); reply != nil {
			return reply, nil
		}
	}
	return nil, err
}

// findJob is search for a job. It fails with NotFound only if no copy can be waiting for a node to adopt it.
func (s *Service) findJob(ctx context.Context, id job.ID, relay Relay, inRegion lookup) (*Reply, error) {
	reply, err := s.search(inRegion, func() (*Reply, error) {
		if _, ok := s.orphan(ctx, id); ok {
			detail := "job " + id.String() + " has only its copy until a node adopts it"
			return nil, &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
		}
		return s.inOtherRegions(relay)
	})
	if is(err, fault.NotFound) {
		err = cmp.Or(s.checkAbsent(ctx, id), err)
	}
	return reply, err
}

// lookup asks some of the nodes.
type lookup func() (*Reply, error)

// search asks this region, and then elsewhere. inRegion fails with NotFound if it finds nothing, while elsewhere then
// returns neither a Reply nor an error. elsewhere may be nil.
//
// Nodes are asked in turn, so a job can move from one that has not been asked yet to one that has. A second pass finds
// it on its new node.
func (s *Service) search(inRegion, elsewhere lookup) (reply *Reply, err error) {
	for _, last := range []bool{false, true} {
		reply, err = inRegion()
		if !is(err, fault.NotFound) {
			break
		}
		moving := s.movesBetweenRegions()
		if s.cfg.Cluster != nil && !last && !moving {
			continue // the other regions are far away, and need to be asked only once
		}
		if elsewhere != nil {
			if reply, err := elsewhere(); reply != nil || err != nil {
				return reply, err
			}
		}
		if !moving {
			break
		}
	}
	return reply, err
}

// inOtherRegions asks the other regions. Its error wraps a *redirect.UnknownError if one of them is absent.
func (s *Service) inOtherRegions(relay Relay) (reply *Reply, err error) {
	if s.cfg.Regions != nil {
		reply, err = relay.ToRegions()
	}
	if unknown, ok := errors.AsType[*redirect.UnknownError](err); ok {
		return nil, fmt.Errorf("%w: %w", fault.New(fault.Unavailable, "%v", unknown), unknown)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "the node cannot read or record the job's region")
	}
	return reply, nil
}

// orphan returns a job from its copy while no running node has the job. A peer that forwards a lookup reads the copy
// itself.
func (s *Service) orphan(ctx context.Context, id job.ID) (job.Snapshot, bool) {
	if s.cfg.Orphan == nil || cluster.Forwarded(ctx) {
		return job.Snapshot{}, false
	}
	copied, found := s.cfg.Orphan(ctx, id)
	if found && s.cfg.Operations != nil {
		return s.cfg.Operations.ApplyToCopy(copied)
	}
	return copied, found
}

// checkAbsent returns a fault if a job may exist although no node has it.
func (s *Service) checkAbsent(ctx context.Context, id job.ID) error {
	switch {
	case cluster.Forwarded(ctx) && s.cfg.CheckRestored != nil: // the peer may not know yet that this node is restoring
		return s.cfg.CheckRestored(ctx, id)
	case cluster.Forwarded(ctx) || s.cfg.CheckAbsent == nil:
		return nil
	}
	return s.cfg.CheckAbsent(ctx, id)
}

// is is fault.Is, but also classifies the errors of a store.
func is(err error, kind fault.Kind) bool { return err != nil && apiwire.AsFault(err).Kind == kind }

func notFound() error { return fault.New(fault.NotFound, "job not found") }
