package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"math"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// result serves GET /results, which returns the result for an idempotency key from this or another node.
func (h *handler) result(w http.ResponseWriter, r *http.Request) int {
	key, err := h.keyOf(r.URL.RawQuery)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.writeResult(w, r, key)
}

// resultNotFound is the body of a 404 for a result that a node which is away may have.
type resultNotFound struct {
	Error       string   `json:"error"`
	AbsentNodes []string `json:"absent_nodes"`
}

// writeResult responds with the result for a key. r is the GET /results that other nodes get.
func (h *handler) writeResult(w http.ResponseWriter, r *http.Request, key job.Key) int {
	var text string
	found, err := h.jobs.FindResult(r.Context(), originOf(r), fleetjobs.ResultSearch{
		Query: r.URL.RawQuery,
		Here: func() (err error) {
			text, err = h.Results.Result(r.Context(), key)
			return err
		},
		ToMembers: func() *fleetjobs.Reply { return sentReply(h.Cluster.ToKeyHolder(w, r, key)) },
	})
	if e, ok := errors.AsType[*fleetjobs.AbsentError](err); ok {
		return writeJSON(w, http.StatusNotFound, resultNotFound{apiwire.AsFault(e).Detail, e.Nodes})
	}
	if found.Region != "" {
		h.relayResult(w, r, found.Region, found.Reply.Body)
		return http.StatusOK
	}
	return h.respond(w, r, found.Reply, err, func() int {
		if status := h.wholeResult(w, r, text); status != 0 {
			return status
		}
		return writeEncoded(w, http.StatusOK, []byte(text))
	})
}

// relayResult responds with a region's result. start is its response to a request for the start of the body.
func (h *handler) relayResult(w http.ResponseWriter, r *http.Request, region string, start []byte) {
	w.Header().Set("Content-Type", "application/json")
	var head resultHead
	relayed := false
	if json.Unmarshal(start, &head) == nil && head.BodyTruncated {
		// After an error, either the start serves or Copy has aborted the response.
		_ = h.otherRegions().Get(r.Context(), region, "/results?"+r.URL.RawQuery, func(status int, body io.Reader) error {
			relayed = status == http.StatusOK
			if !relayed {
				return nil
			}
			return newWriter(w, r).Copy(&http.Response{StatusCode: status, ContentLength: -1, Body: io.NopCloser(body)})
		})
	}
	if !relayed {
		_, _ = w.Write(start) // a disconnected client cannot be sent an error
	}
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
	reply := clientRelay{h, w, r, id}.HoldMembers()
	switch {
	case reply == nil:
		return 0
	case reply.Sent, reply.Status == http.StatusOK && jsontext.Value(reply.Body).IsValid():
		return writeReply(w, reply)
	}
	return 0
}

// callResult serves GET /results/call, which is GET /results for a client that has only the headers of its route call.
func (h *handler) callResult(w http.ResponseWriter, r *http.Request) int {
	name := r.Header.Get("Idempotency-Key")
	if name == "" {
		return h.fail(w, r, fault.New(fault.Invalid, "the header Idempotency-Key is required"))
	}
	w.Header().Set(aqueductPrefix+"Lookup", "call") // distinguishes the node from a site that serves any path
	w.Header().Set("Cache-Control", "no-store")
	key := job.Key{UserID: routing.UserOf(r.Header), Name: name}
	if err := checkUser(key.UserID); err != nil {
		return h.fail(w, r, err)
	}
	forPeers := withPath(r, "/results")
	forPeers.URL.RawQuery = url.Values{"user_id": {key.UserID}, "idempotent_key": {name}}.Encode()
	return h.writeResult(w, forPeers, key)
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
