package membership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/http"
	"path"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// TenantKey returns the key that selects a job's owner: the user ID, or the idempotency key if its scope is shared.
func TenantKey(k job.Key) string {
	if k.Scope == job.ScopeShared {
		return cluster.SharedKey(k.Name)
	}
	return k.UserID
}

// routingKeyOf returns the key that selects the owner of a stored job.
func (c *Cluster) routingKeyOf(j *job.Job) string {
	return cmp.Or(c.routeKey(c.cfg.RouteOf(j)), RoutingKey(j, ""))
}

// Owner returns the node to which ToOwner would forward a job with the user's own idempotency scope.
func (c *Cluster) Owner(ctx context.Context, userID string) (apiwire.Owner, error) {
	o, err := c.owners.Of(ctx, userID, nil)
	var unsettled *cluster.UnsettledError
	switch {
	case errors.As(err, &unsettled), errors.Is(err, cluster.ErrNobody):
		return apiwire.Owner{}, fault.New(fault.Unavailable, "%v", err)
	case err != nil:
		return apiwire.Owner{}, err
	}
	return apiwire.Owner{ID: o.ID, Address: o.Address, Local: o.Local}, nil
}

// OwnerOfJob returns the ID of the member that owns a job's tenant, other than those in skip. Its errors are those of
// cluster.Owners.Of.
func (c *Cluster) OwnerOfJob(ctx context.Context, j *job.Job, skip []string) (string, error) {
	o, err := c.owners.Of(ctx, c.routingKeyOf(j), skip)
	return o.ID, err
}

// ToOwner forwards a new job to its owner and returns the response status, or 0 if this node is the owner. It copies body,
// because the transport may still be sending the body after the handler has returned.
func (c *Cluster) ToOwner(w http.ResponseWriter, r *http.Request, q *job.Request, body []byte) int {
	call := cluster.Call{Key: TenantKey(q.Key()), Body: bytes.Clone(body), Header: cluster.Carried(r.Header)}
	call.Decline = c.cfg.PassesOn(r.Context(), q)
	if path.Base(r.URL.Path) == "proxy" {
		call.ExtraWait = c.cfg.RedirectWait
	}
	return c.forwarder.ToOwner(w, r, call)
}

// PassesOn reports whether ToOwner leaves a job to another member even if this node is its owner.
func (c *Cluster) PassesOn(ctx context.Context, q *job.Request) bool { return c.cfg.PassesOn(ctx, q) }

// AllRespond reports whether no member is known to be unreachable or silent.
func (c *Cluster) AllRespond() bool { return len(c.owners.Pruned()) == 0 }

// ToHolder forwards a request about a job to the node that has the job, and returns 0 if no node has it. A job ID identifies
// the node that accepted the job but not the tenant, so that node is tried first and there is no routing key.
func (c *Cluster) ToHolder(w http.ResponseWriter, r *http.Request, id job.ID) int {
	call := cluster.Call{Header: cluster.Carried(r.Header), Since: id.Time()}
	call.Skip = func(member string) bool { return c.cfg.Census.Lacks(member, id) }
	switch path.Base(r.URL.Path) {
	case "redrive":
		call.Body = cluster.ReplayableBody(r)
	case "response":
		call.ExtraWait = relay.MaxWait
	}
	return c.forwarder.ToHolder(w, r, call, func(member string) bool { return job.TagOf(member) == id.NodeTag() })
}

// ToAnswerHolder is like ToHolder for a request about a page's answer.
func (c *Cluster) ToAnswerHolder(w http.ResponseWriter, r *http.Request, skip func(member string) bool) int {
	return c.forwarder.ToHolder(w, r, cluster.Call{Header: cluster.Carried(r.Header), Skip: skip}, nil)
}

// ToKeyHolder is like ToHolder for a request about an idempotency key. The key's current owner is tried first, but a previous
// owner may have the job. Members without jobs of the tenant are skipped, because clients poll for results that no node has yet.
func (c *Cluster) ToKeyHolder(w http.ResponseWriter, r *http.Request, key job.Key) int {
	if cluster.Forwarded(r.Context()) {
		return 0 // a request makes only one hop, so skip the owner lookup
	}
	route := TenantKey(key)
	owner, _ := c.owners.Of(r.Context(), route, nil) // after an error, no member is preferred
	isOwner := func(member string) bool { return member == owner.ID }
	isNonHolder := c.cfg.NonHolders(key)
	skip := func(member string) bool { return !isOwner(member) && isNonHolder(member) }
	return c.forwarder.ToHolder(w, r, cluster.Call{Key: route, Header: cluster.Carried(r.Header), Skip: skip}, isOwner)
}
