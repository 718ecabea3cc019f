package membership

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ViaOwner is ToOwner for a request to a named route. wait is how long the owner may take to start its response.
func (c *Cluster) ViaOwner(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) int {
	if !c.fitsPeers(q) {
		return 0
	}
	if q.Web && answers.IsChat(r.Header) {
		return c.viaAnswerHolder(w, r, q, wait)
	}
	return c.forwarder.ToOwner(w, r, c.ownerCall(r, q, wait))
}

// ViaSlot is ViaOwner for the stand-in of an upload. Unless it returns a status, the caller sends the upload and then calls release.
func (c *Cluster) ViaSlot(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) (release func(), status int) {
	release = func() {}
	call := c.ownerCall(r, q, wait)
	call.Reserved = func(end func()) { release = end }
	status = c.forwarder.ToOwner(w, r, call)
	return release, status
}

func (c *Cluster) ownerCall(r *http.Request, q *job.Request, wait time.Duration) cluster.Call {
	call := viaCall(r, q, wait)
	call.Key = cmp.Or(c.routeKey(q.Route), TenantKey(q.Key()))
	call.AnyMember = c.cfg.OwnedTarget(q.Route) != "" // also while placed by user, because the nodes do not switch at one moment
	switch {
	case c.cfg.Draining():
		// A forwarded call may repeat one that still runs here. If it does not, the intake rejects it.
		call.Decline = !cluster.Forwarded(r.Context())
	case c.cfg.Reach.Declines(r.Context(), q):
		call.Decline = true
	case call.AnyMember:
		call.Decline = !q.Web && c.cfg.Full() // a web request needs no disk
	default:
		call.Decline = c.cfg.PassesOn(r.Context(), q)
	}
	return call
}

// ViaMember forwards a request to a named route to the member with the given ID. It returns 0 if that member does not accept it.
func (c *Cluster) ViaMember(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration, id string) int {
	if !c.fitsPeers(q) {
		return 0
	}
	return c.forwarder.ToMember(w, r, viaCall(r, q, wait), id)
}

// ViaOrphan offers a retry to the members that may have its first try. Those include the route's owner, which would decline a new
// call while it is full. ViaOrphan returns 0 if none accepts the retry.
func (c *Cluster) ViaOrphan(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) int {
	pruned, target := c.owners.Pruned(), c.cfg.OwnedTarget(q.Route)
	owner, _ := c.RouteOwner(q.Route)
	for _, m := range c.source.view.Roster().Members {
		skipped := m.State == cluster.Draining || slices.Contains(pruned, m.ID)
		if !c.cfg.RouteOwners.MayHaveOrphan(m.ID, target, skipped || m.ID == owner) {
			continue
		}
		if status := c.ViaMember(w, r, q, wait, m.ID); status != 0 {
			return status
		}
	}
	return 0
}

// fitsPeers reports whether peers accept the request's body. A route may allow a larger one.
func (c *Cluster) fitsPeers(q *job.Request) bool { return int64(len(q.Body)) <= c.cfg.MaxBodyBytes }

// viaCall returns a Call with all of the client's headers, because the target must get them.
func viaCall(r *http.Request, q *job.Request, wait time.Duration) cluster.Call {
	header := make(http.Header, len(r.Header))
	for name, values := range httpcopy.EndToEnd(r.Header) {
		if q.Attached && strings.HasSuffix(name, "Idempotency-Key") {
			// The owner would not recognize a repeat. In this spelling, neither the forwarder nor net/http resends the request.
			name = strings.ToLower(name)
		}
		header[name] = values
	}
	if forwarded.AtPort(r.Context()) { // only this node can tell whether a trusted proxy has sent the call
		header["X-Aqueduct-User-Id"] = []string{q.UserID}
	}
	if httpcopy.IsWebSocket(r.Header) {
		httpcopy.SetWebSocket(header)
	}
	return cluster.Call{Body: q.Body, Header: header, ExtraWait: wait, Transparent: true}
}
