package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"math"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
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
	if status := h.wholeResult(w, r, text); status != 0 {
		return status
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, text+"\n") // a disconnected client cannot be sent an error
	return http.StatusOK
}

// resultHead is the part of a response of GET /results that tells where the rest of its body is.
type resultHead struct {
	JobID         string `json:"job_id"`
	BodyTruncated bool   `json:"body_truncated"`
}

// wholeResult responds in place of text if that is cut and the job's node may have more. Otherwise it returns 0.
func (h *handler) wholeResult(w http.ResponseWriter, r *http.Request, text string) int {
	var head resultHead
	wantsMore := h.KeyedResultBytes > tempfile.SmallBytes && !wantsOnlyStart(r)
	if !wantsMore || json.Unmarshal([]byte(text), &head) != nil || !head.BodyTruncated {
		return 0
	}
	id, _ := job.ParseID(head.JobID) // no job has the zero ID
	s, err := h.Jobs.Get(r.Context(), id)
	switch {
	case err == nil:
	case cluster.Forwarded(r.Context()) && r.URL.Query().Has(holderOnly):
		return h.fail(w, r, err)
	default: // text is from Valkey
		return h.resultAtHolder(w, r, id)
	}
	s, body, err := h.ResultBodies.Open(r.Context(), s, h.KeyedResultBytes)
	if err != nil {
		return h.fail(w, r, err)
	}
	if body == nil {
		return 0
	}
	defer body.Close()
	return writeStreamed(w, r, []byte(results.Snapshot(s, nil, math.MaxInt)), body)
}

// holderOnly is the parameter with which a member that lacks the job responds with 404, and not with Valkey's copy.
const holderOnly = "holder_only"

// resultAtHolder relays the result from the member that has the job, or returns 0.
func (h *handler) resultAtHolder(w http.ResponseWriter, r *http.Request, id job.ID) int {
	if h.Cluster == nil {
		return 0
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery += "&" + holderOnly
	got := &heldResponse{header: make(http.Header), client: w}
	status := h.Cluster.ToHolder(got, r, id)
	switch {
	case got.out != nil:
	case status == http.StatusOK && jsontext.Value(got.Bytes()).IsValid():
		_ = got.passOn(status) // a disconnected client cannot be sent an error
	default:
		return 0
	}
	return status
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
	r.URL.Path, r.URL.RawPath, r.URL.RawQuery = "/results", "", query.Encode()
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
