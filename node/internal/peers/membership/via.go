package membership

import (
	"cmp"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ViaOwner is ToOwner for a request to a named route. wait is how long the owner may take to start its response.
func (c *Cluster) ViaOwner(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration) int {
	if !c.fitsPeers(q) {
		return 0
	}
	call := viaCall(r, q, wait)
	call.Key = cmp.Or(c.routeKey(q.Route), routingKey(q.Key()))
	call.AnyMember = c.cfg.OwnedTarget(q.Route) != "" // also while placed by user, because the nodes do not switch at one moment
	call.Decline = c.cfg.Draining() || call.AnyMember && c.cfg.Full()
	return c.forwarder.ToOwner(w, r, call)
}

// ViaMember forwards a request to a named route to the member with the given ID. It returns 0 if that member does not accept it.
func (c *Cluster) ViaMember(w http.ResponseWriter, r *http.Request, q *job.Request, wait time.Duration, id string) int {
	if !c.fitsPeers(q) {
		return 0
	}
	return c.forwarder.ToMember(w, r, viaCall(r, q, wait), id)
}

// fitsPeers reports whether peers accept the request's body. A route may allow a larger one.
func (c *Cluster) fitsPeers(q *job.Request) bool { return int64(len(q.Body)) <= c.cfg.MaxBodyBytes }

// viaCall returns a Call with all of the client's headers, because the target must get them.
func viaCall(r *http.Request, q *job.Request, wait time.Duration) cluster.Call {
	header := make(http.Header, len(r.Header))
	for name, values := range httpcopy.EndToEnd(r.Header) {
		header[name] = values
	}
	if httpcopy.IsWebSocket(r.Header) {
		httpcopy.SetWebSocket(header)
	}
	return cluster.Call{Body: q.Body, Header: header, ExtraWait: wait, Transparent: true}
}
