package pauses

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// broadcastPath is where a node confirms a command that limits a host, or ends its waits.
const broadcastPath = "/internal/targets/confirm"

// broadcast is the request and the response at broadcastPath.
type broadcast struct {
	Host     string          `cbor:"1,keyasint,omitempty"`
	Limits   *store.Override `cbor:"2,keyasint,omitempty"` // nil to end the waits
	ToRegion bool            `cbor:"3,keyasint,omitempty"` // the receiver passes it on to its members
	Missing  []string        `cbor:"4,keyasint,omitempty"` // those of them that have not confirmed it

	// Latest is the time of the command that the responders now follow.
	Latest  int64    `cbor:"6,keyasint,omitempty"`
	Stopped []string `cbor:"7,keyasint,omitempty"` // see Status.StoppedNodes
}

// EndWaits ends the waits that a host has asked for, in the whole region. It returns the nodes that have not confirmed that.
func (s *Service) EndWaits(ctx context.Context, host string) (missing []string, err error) {
	response, err := s.broadcast(ctx, fanout.Region, broadcast{Host: host})
	return response.Missing, err
}

// broadcast applies a request at the running nodes of a scope, and combines their responses.
func (s *Service) broadcast(ctx context.Context, scope fanout.Scope, request broadcast) (response broadcast, _ error) {
	ctx = context.WithoutCancel(ctx)
	send := func(toRegion bool) func(context.Context, string) (broadcast, error) {
		sent := request
		sent.ToRegion = toRegion
		return func(ctx context.Context, id string) (broadcast, error) {
			return s.link.broadcast(ctx, id, sent)
		}
	}
	result, err := fanout.Ask(ctx, s.cfg.Fanout, fanout.Request[broadcast]{
		Scope: scope, Timeout: reportTimeout, Member: send(false), Region: send(true),
		Self: func(ctx context.Context) (broadcast, error) { return s.applyBroadcast(ctx, request) },
	})
	lifts := request.Limits == nil || request.Limits.Empty()
	response.Missing, response.Stopped = s.splitStopped(ctx, fanout.Names(result.Missing), lifts)
	for _, r := range result.All() {
		response.Missing, response.Stopped = append(response.Missing, r.Missing...), append(response.Stopped, r.Stopped...)
		response.Latest = max(response.Latest, r.Latest)
	}
	return response, err
}

func (s *Service) applyBroadcast(ctx context.Context, request broadcast) (response broadcast, err error) {
	if request.Limits == nil {
		return response, s.cfg.Hosts.EndWaits(ctx, request.Host)
	}
	latest, _ := s.current().limitOf(request.Host)
	return broadcast{Latest: latest.SetAt}, s.save(ctx)
}

func (s *Service) serveBroadcast(ctx context.Context, request broadcast) (broadcast, error) {
	if request.ToRegion {
		s.fetchFromMembers(ctx)
		return s.broadcast(ctx, fanout.Region, request)
	}
	return s.broadcast(ctx, fanout.Node, request)
}
