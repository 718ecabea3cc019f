package api

import (
	"errors"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/proxy"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// regions serves GET /regions.
func (h *handler) regions(w http.ResponseWriter, r *http.Request) int {
	if h.Regions == nil {
		return h.fail(w, r, fault.New(fault.NotFound, "the node has no regions configured"))
	}
	return writeJSON(w, http.StatusOK, h.Regions.Status())
}

// bodyLimit returns the size limit of r's body, or 0 for none. A hop may exceed the clients' limit by its own fields.
func (h *handler) bodyLimit(r *http.Request) int64 {
	if h.Regions != nil && h.MaxBodyBytes > 0 {
		if _, fromPeer := cluster.HopOf(r); fromPeer {
			return h.MaxBodyBytes + redirect.HopOverhead
		}
	}
	return h.MaxBodyBytes
}

// inOtherRegion relays a request about a job that this region does not have. It returns 0 if no other region has it either.
func (h *handler) inOtherRegion(w http.ResponseWriter, r *http.Request) int {
	if h.Regions == nil || r.PathValue("id") == "" {
		return 0
	}
	remote, err := h.Regions.Lookup(r)
	switch {
	case err != nil:
		return h.notRouted(w, r, err, http.StatusBadGateway)
	case remote != nil:
		return remote.Relay(w)
	}
	return 0
}

// regionUnknown is the body of a response about a job that may be in an unreachable region.
type regionUnknown struct {
	Error  string `json:"error"`
	Region string `json:"region"`
}

// notRouted responds with an error of the router. unknownStatus is the status for a *redirect.UnknownError.
func (h *handler) notRouted(w http.ResponseWriter, r *http.Request, err error, unknownStatus int) int {
	if e, ok := errors.AsType[*redirect.UnknownError](err); ok {
		w.Header().Set("Retry-After", h.retryAfter(&fault.Error{}))
		return writeJSON(w, unknownStatus, regionUnknown{messageOf(err, e), e.Region})
	}
	if e, ok := errors.AsType[*redirect.ExhaustedError](err); ok {
		return h.fail(w, r, &fault.Error{
			Kind: fault.Overloaded, Detail: e.Error(), RetryAfter: e.RetryAfter, Limit: &fault.Limit{Reason: "redirect_exhausted"},
		})
	}
	if errors.Is(err, redirect.ErrRedirected) {
		return h.notDirect(w, notDirectBody{Error: err.Error(), Reason: proxy.Degraded, Redirected: true})
	}
	return h.fail(w, r, fault.Wrap(fault.Unavailable, err, "the node cannot read or record the job's region"))
}

// messageOf returns the message of the fault in err, which may add to that of its cause.
func messageOf(err, cause error) string {
	if f, ok := errors.AsType[*fault.Error](err); ok {
		return f.Detail
	}
	return cause.Error()
}
