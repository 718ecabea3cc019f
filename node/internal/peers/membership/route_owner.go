package membership

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// targetPrefix starts the routing key of a target. No user ID contains a NUL.
const targetPrefix = "target\x00"

// routeKey returns the routing key of all of a route's work, or "" if that is placed by user.
func (c *Cluster) routeKey(route string) string {
	if target := c.cfg.OwnedTarget(route); target != "" {
		return targetPrefix + target
	}
	return ""
}

// SendsItself reports whether this node sends a client's plain call to the backend, in place of its owner. The caller
// must not ask about a call that a repeat can join, because the repeat would look for it at the owner.
func (c *Cluster) SendsItself(r *http.Request, q *job.Request) bool {
	if q.Web && !cluster.Forwarded(r.Context()) && c.servesSitesAlone() {
		return true
	}
	if answers.IsChat(r.Header) || c.cfg.Draining() || cluster.Forwarded(r.Context()) || c.needsOwner(r, q) {
		return false
	}
	if q.Web {
		return !c.cfg.Reach.Declines(r.Context(), q)
	}
	return !c.cfg.Full() && !c.cfg.PassesOn(r.Context(), q)
}

// needsOwner reports whether only its owner may send a plain call: to schedule it, or to keep a client at the backend
// that has its state.
func (c *Cluster) needsOwner(r *http.Request, q *job.Request) bool {
	switch {
	case r.Header[mcpwire.SessionHeader] != nil, mcpwire.SessionInQuery(q.URL) != "":
		return true
	case mcpwire.IsMCP(r.Header), mayStartSession(r, q.Body):
		if q.PoolID != "" || c.hasServerAtEachMember(q) {
			return true
		}
	case !q.Web && c.hasServerAtEachMember(q): // only a site's servers are expected to share their state
		return true
	}
	return c.isLimited(q.Route)
}

// WaitsAtOwner reports whether the plain calls of a route that wait here must move to their owner. They stay while the
// node cannot choose one.
func (c *Cluster) WaitsAtOwner(route string) bool {
	return c.isLimited(route) && c.owners.Unsettled() == nil
}

// isLimited reports whether some member may know of a limit on a route's plain calls.
func (c *Cluster) isLimited(route string) bool {
	return !c.cfg.RouteOwners.PingsAlone(route, c.cfg.PlainBasis(route))
}

// hasServerAtEachMember reports whether a call's backend is a loopback address or a socket, while the members have
// separate machines.
func (c *Cluster) hasServerAtEachMember(q *job.Request) bool { return !c.SharesServer(q.Target()) }

// SharesServer reports whether a URL or a target leads every member to the same servers.
func (c *Cluster) SharesServer(target string) bool {
	self := c.source.view.Roster().Self.Address
	return !reach.IsLocal(target, c.cfg.PoolURLs) || reach.IsLocal(self, c.cfg.PoolURLs)
}

// mayStartSession reports whether a request may start an MCP session. It has no session ID yet, but accepts an event
// stream. The older transport starts with a GET that looks like that of any EventSource, and the newer one with a
// JSON-RPC message.
func mayStartSession(r *http.Request, body []byte) bool {
	if !strings.Contains(r.Header.Get("Accept"), "text/event-stream") {
		return false
	}
	isEncoded := r.Header["Content-Encoding"] != nil
	return r.Method == http.MethodGet || isEncoded || bytes.Contains(body, []byte(`"jsonrpc"`))
}

// ClaimRoute records that this node has got work for a route.
func (c *Cluster) ClaimRoute(route string) {
	if target := c.cfg.OwnedTarget(route); target != "" {
		c.cfg.RouteOwners.Claim(target, time.Now())
	}
}

// ClaimForBatch claims a route from the time when a batch was created. A node that returns from a crash with a batch thus gets the
// route back. Otherwise two nodes would schedule it, each with a user's whole limits, until the batch ends.
func (c *Cluster) ClaimForBatch(route string, createdAt time.Time) {
	if target := c.cfg.OwnedTarget(route); target != "" {
		c.cfg.RouteOwners.ClaimSince(target, createdAt, time.Now())
	}
}

// RouteOwner returns the member that schedules all calls of a route. Its ID is empty if there is no such member.
func (c *Cluster) RouteOwner(route string) (id string, local bool) {
	key := c.routeKey(route)
	if key == "" {
		return "", false
	}
	o, _ := c.owners.Of(context.Background(), key, nil) // zero after an error
	return o.ID, o.Local
}

// PeerLoads returns what a member reports to other regions.
func (c *Cluster) PeerLoads(id string) hop.Loads { return c.cfg.RouteOwners.Loads(id) }

// Unreachable reports whether the latest probe of a member has failed.
func (c *Cluster) Unreachable(id string) bool {
	return c.cfg.RouteOwners.StateOf(id) == cluster.Offline
}

// ProbeFailed is routeowner.Table.ProbeFailed.
func (c *Cluster) ProbeFailed(id string) bool { return c.cfg.RouteOwners.ProbeFailed(id) }

// OwnedTargets returns the targets whose calls this node schedules and has lately had.
func (c *Cluster) OwnedTargets() []string {
	return c.cfg.RouteOwners.Owned(func(target string) bool {
		o, _ := c.owners.Of(context.Background(), targetPrefix+target, nil) // zero after an error
		return o.Local && !c.CutOff(target)
	}, time.Now())
}

// HasAvailablePeer reports whether another member can take this node's calls.
func (c *Cluster) HasAvailablePeer() bool {
	return c.owners.Others() && c.cfg.RouteOwners.AnyAvailable(c.PeerIDs())
}

// placement is the cluster.Placement of a node. Package routeowner places targets, and the membership provider may place tenants.
type placement struct{ *Cluster }

func (p placement) Place(ctx context.Context, key string, rank func() []cluster.Member) (cluster.Member, bool) {
	if target, ok := strings.CutPrefix(key, targetPrefix); ok {
		pruned := p.owners.Pruned()
		reachable := slices.DeleteFunc(rank(), func(m cluster.Member) bool { return slices.Contains(pruned, m.ID) })
		return p.cfg.RouteOwners.Choose(target, reachable)
	}
	if p.isAssigned(key) {
		return p.source.assignments.Place(ctx, key, rank)
	}
	return cluster.Member{}, false
}

func (p placement) Release(ctx context.Context, key, owner string) {
	if p.isAssigned(key) {
		p.source.assignments.Release(ctx, key, owner)
	}
}

// Doubt invalidates the cached owner of key.
func (p placement) Doubt(key string) {
	if p.isAssigned(key) {
		p.source.assignments.Doubt(key)
	}
}

// isAssigned reports whether Valkey stores the owner of key.
func (p placement) isAssigned(key string) bool {
	return p.source.assignments != nil && !strings.HasPrefix(key, targetPrefix)
}
