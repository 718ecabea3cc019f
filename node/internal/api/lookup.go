package api

import (
	"cmp"
	"encoding/json/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// notFoundYet is the status that an endpoint returns, without writing a response, when its first lookup finds nothing.
const notFoundYet = 0

// lookup is one of the two passes in which an endpoint searches for a job or result that may be on another node.
type lookup struct {
	*handler
	last bool
}

// withSecondLookup runs an endpoint again if its first lookup finds nothing. Nodes are queried in sequence, starting with
// this one. A job that is handed off meanwhile, from a node not yet queried to one already queried, would wrongly get a 404.
// The second lookup finds the job on its new node.
func (h *handler) withSecondLookup(seek func(lookup, http.ResponseWriter, *http.Request) int) endpoint {
	return func(w http.ResponseWriter, r *http.Request) int {
		if status := seek(lookup{handler: h}, w, r); status != notFoundYet {
			return status
		}
		return seek(lookup{handler: h, last: true}, w, r)
	}
}

// foundJob is the response to GET /jobs/{id}, with the start of the result.
type foundJob struct {
	status   int
	response *bufferedResponse

	UserID     string     `json:"user_id"`
	RedrivenAs string     `json:"redriven_as"`
	Status     job.Status `json:"status"`
	Error      string     `json:"error"`
	Result     struct {
		BodyTruncated    bool `json:"body_truncated"`
		DecodedTruncated bool `json:"decoded_truncated"`
	} `json:"result"`
}

// findJob looks for a job of any user wherever GET /jobs/{id} does.
func (h *handler) findJob(r *http.Request, id job.ID) foundJob {
	get := withPath(r, "/jobs/"+id.String())
	get.Method = http.MethodGet
	get.URL.RawQuery = onlyStart
	get.Header = make(http.Header)
	get.SetPathValue("id", id.String())
	found := foundJob{response: &bufferedResponse{header: make(http.Header)}}
	found.status = h.withSecondLookup(lookup.getJob)(found.response, get)
	if json.Unmarshal(found.response.Bytes(), &found) != nil && found.status != http.StatusNotFound {
		found.status = http.StatusBadGateway // a relayed response was cut off, or came from a gateway
		found.Error = "the response of a node that may hold the job is unreadable"
	}
	return found
}

// forwardJobLookup handles a failed local lookup of a job. If the job was not found, it forwards the request to the node
// that has the job. Otherwise it responds with err.
func (h lookup) forwardJobLookup(w http.ResponseWriter, r *http.Request, id job.ID, err error) int {
	if h.Cluster != nil && asFault(err).Kind == fault.NotFound {
		if status := h.Cluster.ToHolder(w, r, id); status != 0 {
			return status
		}
	}
	return h.notAtMembers(w, r, id, err)
}

// notAtMembers handles the lookup of a job that no member has returned.
func (h lookup) notAtMembers(w http.ResponseWriter, r *http.Request, id job.ID, err error) int {
	if asFault(err).Kind == fault.NotFound && (h.Cluster == nil || h.last || h.mayMissMovingJob()) {
		if _, ok := h.orphan(r, id); ok {
			detail := "job " + id.String() + " has only its copy in Valkey until a node adopts it"
			err = &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
		}
	}
	return h.lookupFailed(w, r, err)
}

// forwardResultLookup forwards the request to the node that has the result. It also does so when the shared idempotency
// store is unavailable, because another node may have the result locally.
func (h lookup) forwardResultLookup(w http.ResponseWriter, r *http.Request, key job.Key, err error) int {
	if kind := asFault(err).Kind; h.Cluster != nil && (kind == fault.NotFound || kind == fault.Unavailable) {
		if status := h.Cluster.ToKeyHolder(w, r, key); status != 0 {
			return status
		}
	}
	return h.lookupFailed(w, r, err)
}

// lookupFailed handles a lookup that ended in err. For NotFound it first asks for the second lookup in a cluster, and then
// tries the other regions.
func (h lookup) lookupFailed(w http.ResponseWriter, r *http.Request, err error) int {
	if asFault(err).Kind == fault.NotFound {
		moving := h.mayMissMovingJob()
		if h.Cluster != nil && !h.last && !moving {
			return notFoundYet
		}
		if status := h.inOtherRegion(w, r); status != 0 {
			return status
		}
		if moving && !h.last {
			return notFoundYet
		}
		moved, absent := h.movedResult(w, r)
		if moved {
			return http.StatusOK
		}
		if absent = append(h.absentWithResults(r), absent...); len(absent) > 0 {
			return writeJSON(w, http.StatusNotFound, resultNotFound{asFault(err).Detail, absent})
		}
		err = cmp.Or(h.checkAbsent(r), err)
	}
	return h.fail(w, r, err)
}

// resultNotFound is the body of a 404 for a result that a node which is away may have.
type resultNotFound struct {
	Error       string   `json:"error"`
	AbsentNodes []string `json:"absent_nodes"`
}

// absentWithResults returns the members that a lookup by idempotency key has not covered.
func (h *handler) absentWithResults(r *http.Request) []string {
	if h.Cluster != nil && r.PathValue("id") == "" && !cluster.Forwarded(r.Context()) {
		return h.Cluster.Away(r.Context(), h.Cluster.PeerIDs(), true)
	}
	return nil
}
