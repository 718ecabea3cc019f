package api

import (
	"io"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// result serves GET /results, which returns the result for an idempotency key from this or another node.
func (h lookup) result(w http.ResponseWriter, r *http.Request) int {
	key, err := h.keyOf(r.URL.RawQuery)
	if err != nil {
		return h.fail(w, r, err)
	}
	text, err := h.Results.Result(r.Context(), key)
	if err != nil {
		return h.forwardResultLookup(w, r, key, err)
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, text+"\n") // a disconnected client cannot be sent an error
	return http.StatusOK
}

// callResult serves GET /results/call, which is GET /results for a client that has only the headers of its route call.
func (h *handler) callResult(w http.ResponseWriter, r *http.Request) int {
	name := r.Header.Get("Idempotency-Key")
	if name == "" {
		return h.fail(w, r, fault.New(fault.Invalid, "the header Idempotency-Key is required"))
	}
	w.Header().Set(aqueductPrefix+"Lookup", "call") // distinguishes the node from a site that serves any path
	w.Header().Set("Cache-Control", "no-store")
	query := url.Values{"user_id": {routing.UserOf(r.Header)}, "idempotent_key": {name}}
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath, r.URL.RawQuery = "/results", "", query.Encode() // peers of every release serve this
	return h.withSecondLookup(lookup.result)(w, r)
}

// keyOf parses the idempotency key from the query string. The parameters have the same names as the fields of a job. As in a
// job, the shared scope ignores user_id.
func (h *handler) keyOf(raw string) (job.Key, error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return job.Key{}, fault.New(fault.Invalid, "the query string must be well-formed: %v", err)
	}
	user, name := params.Get("user_id"), params.Get("idempotent_key")
	switch scope := params.Get("idempotency_scope"); {
	case name == "":
		return job.Key{}, fault.New(fault.Invalid, "idempotent_key is required")
	case scope == "shared" && !h.Rules.SharedScope:
		return job.Key{}, fault.New(fault.Invalid, `idempotency_scope "shared" is not enabled on this node`)
	case scope == "shared":
		return job.Key{Scope: job.ScopeShared, Name: name}, nil
	case scope != "" && scope != "user":
		return job.Key{}, fault.New(fault.Invalid, `idempotency_scope must be "user" or "shared", got %.64q`, scope)
	}
	return job.Key{UserID: user, Name: name}, checkUser(user)
}
