package pool

import (
	"context"
	"encoding/json/v2"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
)

// Fetch reads a path from one other node of the cluster.
type Fetch func(ctx context.Context, path string, read func(io.Reader) error) error

// CopyFromPeer adds the members that another node knows, so that a node that has just started can send jobs without waiting for
// their heartbeats. A failure is expected when the whole cluster starts, and the next heartbeats make up for it.
func (r *Registry) CopyFromPeer(ctx context.Context, fetch Fetch) {
	var list apiwire.PoolList
	err := fetch(ctx, "/pools", func(body io.Reader) error {
		list = apiwire.PoolList{}
		return json.UnmarshalRead(body, &list)
	})
	if err != nil {
		r.cfg.Logger.DebugContext(ctx, "pools not copied from a peer", "error", err)
		return
	}
	for _, p := range list.Pools {
		r.adopt(p)
	}
}

// adopt adds the members of a peer's pool that this node does not have. Each member keeps the age of its last heartbeat.
func (r *Registry) adopt(from apiwire.Pool) {
	allowed := make([]apiwire.PoolMember, 0, len(from.Members))
	for _, m := range from.Members {
		if m.DeclaredRPS > 0 && r.checkAddress(m.Address) == nil { // a static member has no declared rate
			allowed = append(allowed, m)
		}
	}
	limiters := make([]*hostlimit.Limiter, len(allowed))
	for i, m := range allowed {
		limiters[i] = r.limiterAt(m.Address)
	}
	r.update(from.ID, func(p *pool, now time.Time) {
		for i, m := range allowed {
			if p.find(m.ID) != nil {
				continue
			}
			reg := apiwire.Registration{
				MemberID: m.ID, Address: m.Address, CapacityRPS: m.DeclaredRPS, MaxConcurrent: m.DeclaredMaxConcurrent,
				HeartbeatIntervalSeconds: m.HeartbeatIntervalSeconds,
			}
			heartbeat := now.Add(-time.Duration(m.HeartbeatAgeMS) * time.Millisecond)
			if r.register(from.ID, p, reg, limiters[i], heartbeat) != nil {
				return // a limit is reached, so the remaining members would be rejected too
			}
		}
	})
}
