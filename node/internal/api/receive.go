package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// localFunc hands a job to this node. It returns true if the node kept nothing and another region should take the job.
type localFunc func(ctx context.Context, s intake.Submission) (redirect bool)

// route reads a job and finds the node for it. It returns the status of the response that it wrote, or 0 if local has
// taken the job and the caller must respond. Only a job that is proxied can be direct-only or reroutable.
func (h *handler) route(w http.ResponseWriter, r *http.Request, proxied bool, local localFunc) int {
	remote, status := h.routeBuffered(w, r, proxied, local)
	if remote != nil {
		return remote.Relay(w)
	}
	return status
}

// routeBuffered is the part of route that holds the request's body in memory.
func (h *handler) routeBuffered(w http.ResponseWriter, r *http.Request, proxied bool, local localFunc) (remote *redirect.Response, status int) {
	body := h.buffer()
	release := func() {
		if body != nil {
			h.release(body)
			body = nil
		}
	}
	defer release()
	s, err := h.receive(w, r, body)
	if err != nil {
		return nil, h.fail(w, r, err)
	}
	if proxied {
		r = h.markIfSafe(r, s.Request)
	} else {
		h.extendRetries(r, s.Request)
	}
	if status := h.forward(w, r, s.Request, *body); status != 0 {
		return nil, status
	}
	here := s
	here.DirectOnly = proxied && s.DirectOnly
	if h.Regions == nil {
		release()
		local(r.Context(), here)
		return nil, 0
	}
	here.Reroutable = proxied && !staysInRegion(s, *body)
	here.Redirected = redirect.IsHop(*body)
	return h.routeInRegions(w, r, s, *body, func(ctx context.Context) bool { return local(ctx, here) })
}

func staysInRegion(s intake.Submission, body []byte) bool {
	return s.DirectOnly || redirect.IsHop(body)
}

// routeInRegions is the part of route that chooses between local and the other regions.
func (h *handler) routeInRegions(
	w http.ResponseWriter, r *http.Request, s intake.Submission, body []byte, local func(context.Context) bool,
) (remote *redirect.Response, status int) {
	// The key stays locked until the direct attempt has decided where the job runs, even if the client hangs up.
	ctx, key := context.WithoutCancel(r.Context()), s.Request.Key()
	var err error
	if staysInRegion(s, body) {
		err = h.Regions.Accept(r.Context(), key.Hash(), func() { local(ctx) })
	} else {
		region := h.regionFor(r.Context(), s.Request)
		if region != "" && bulk.TicketOf(ctx).Enter(bulk.Enqueue) != nil { // the other region takes jobs in the order of their arrival
			return nil, h.fail(w, r, bulk.ErrHeld)
		}
		remote, err = h.Regions.Route(w, r, redirect.Job{
			Body: body, Key: key.Name, KeyHash: key.Hash(), Target: job.TargetOf(s.Request.URL), Idempotent: s.Request.Idempotent(), Region: region,
		}, func() bool { return local(ctx) })
	}
	if err != nil {
		return nil, h.notRouted(w, r, err, http.StatusGatewayTimeout)
	}
	return remote, 0
}

// receive reads and validates a submission.
func (h *handler) receive(w http.ResponseWriter, r *http.Request, body *[]byte) (intake.Submission, error) {
	s, err := h.submission(w, r, body)
	if err == nil {
		err = cmp.Or(checkDelayRoute(r, s.Request), checkOrderRoute(r, s.Request), h.checkGroups(r, s.Request))
	}
	if err == nil {
		err = h.stripHop(r, body)
	}
	return s, err
}

// forward returns 0 if this node must accept a job. Otherwise it forwards the request to the owner or rejects it, and returns the status.
func (h *handler) forward(w http.ResponseWriter, r *http.Request, q *job.Request, body []byte) int {
	if h.Cluster != nil {
		if status := h.Cluster.ToOwner(w, r, q, body); status != 0 {
			return status
		}
	}
	if err := h.drainingFault(); err != nil {
		return h.fail(w, r, err)
	}
	return 0
}

// submission reads the request into body and validates it.
func (h *handler) submission(w http.ResponseWriter, r *http.Request, body *[]byte) (s intake.Submission, err error) {
	draft, err := h.draft(w, r, body)
	if err != nil {
		return s, err
	}
	setWarnings(w.Header(), draft.Warnings())
	if h.Advertise != nil {
		setProtocolHeader(w.Header(), aqueductPrefix+"Rps", aquiferPrefix+"Rps", h.Advertise(draft.UserID()))
	}
	s.Durability, err = durability(r.Header)
	if err != nil {
		return s, err
	}
	s.Isolate = isolate(r.Header)
	if h.Cluster == nil { // in a cluster another node may take the job
		if err := h.drainingFault(); err != nil {
			return s, err
		}
	}
	s.DirectOnly, err = h.directOnly(r, draft, body)
	if err != nil {
		return s, err
	}
	s.Request, err = draft.Request(h.Rules)
	if err == nil && s.Request.ToSession() {
		err = h.checkSession(s.Request, auth.Confined(r))
	}
	if err == nil && auth.Confined(r) {
		err = h.confineJob(s.Request)
	}
	return s, err
}

// directOnly reports whether the request asks for direct-only handling and is allowed to. If it is not allowed to,
// directOnly removes the field from the body. Otherwise the tenant's owner would accept the field under this node's
// signature.
func (h *handler) directOnly(r *http.Request, draft *job.Draft, body *[]byte) (bool, error) {
	if !draft.DirectOnly() || h.Internal == nil || h.Internal(r) {
		return draft.DirectOnly(), nil
	}
	rest, err := job.WithoutDirectOnly(*body)
	if err == nil {
		*body = append((*body)[:0], rest...) // rest is shorter, so the reserved buffer stays
	}
	return false, err
}

// stripHop removes the fields of a cross-region redirect (a hop) from a client's body. Otherwise the tenant's owner would
// accept them under this node's signature.
func (h *handler) stripHop(r *http.Request, body *[]byte) error {
	if h.Regions == nil || h.Internal == nil || h.Internal(r) || !redirect.IsHop(*body) {
		return nil
	}
	stripped, err := redirect.StripHop(*body)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "invalid json")
	}
	*body = append((*body)[:0], stripped...) // stripped is shorter, so the reserved buffer stays
	return nil
}
