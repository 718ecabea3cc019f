package api

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// batchParallelism is the number of jobs that one batch submits at a time.
const batchParallelism = 2 * maxChunkJobs

type batchResponse struct {
	Results []batchResult `json:"results"`
}

// batchResult is the response for one job of a batch: the status, two headers and the body that POST /jobs returns for the job.
type batchResult struct {
	HTTPStatus        int            `json:"http_status"`
	RetryAfterSeconds int            `json:"retry_after_seconds,omitzero"`
	Durability        string         `json:"durability,omitempty"`
	Response          jsontext.Value `json:"response"`
}

// temporary reports whether the client will send the job again.
func (r *batchResult) temporary() bool {
	return r.HTTPStatus == http.StatusTooManyRequests || r.HTTPStatus >= statusClientClosed
}

func (r *batchResult) rejected() bool { return r.HTTPStatus >= http.StatusBadRequest }

// mismatches reports whether the job's idempotency key belongs to another request, so that the job will not run.
func (r *batchResult) mismatches() bool {
	var got fleetjobs.Receipt
	return r.HTTPStatus == http.StatusOK && json.Unmarshal(r.Response, &got) == nil && got.PayloadMismatch
}

func (r *batchResult) ownerFailed() bool {
	return r.HTTPStatus == http.StatusBadGateway || r.HTTPStatus == http.StatusGatewayTimeout
}

// batchJob is a job of a batch, as a request to POST /jobs.
type batchJob struct {
	intake.Submission
	w        *bufferedResponse
	r        *http.Request
	body     []byte
	keyOwner string // the member that owns the idempotency key, if its scope is shared
	result   *batchResult
	index    int // in the batch

	groups       batchGroups
	after        batchGroup // its name is empty unless the job runs after a group
	stage        int        // see sortByStage
	groupChecked bool       // see rejectIncomplete
}

func (j *batchJob) respond(status int) { *j.result = j.w.result(status) }
func (j *batchJob) done() bool         { return j.result.HTTPStatus != 0 }

// batch serves POST /jobs/batch. Each job goes to its own tenant's owner and passes the checks of POST /jobs. The jobs of one user are
// accepted in order, except that a job follows the members of the group that it runs after.
func (h *handler) batch(w http.ResponseWriter, r *http.Request) int {
	body := h.buffer()
	defer h.release(body)
	results, jobs, err := h.readBatch(w, r, body)
	if err != nil {
		return h.fail(w, r, err)
	}
	type group struct{ user, keyOwner string }
	groups := make(map[group][]*batchJob)
	for _, j := range jobs {
		g := group{user: j.Request.UserID}
		if !j.Request.Ordered() {
			g.keyOwner = j.keyOwner
		}
		groups[g] = append(groups[g], j)
	}
	slots := semaphore.NewWeighted(batchParallelism)
	var running sync.WaitGroup
	for _, jobs := range groups {
		running.Go(func() { h.submitInOrder(r, jobs, slots) })
	}
	if running.Wait(); r.Context().Err() != nil {
		return statusClientClosed
	}
	return writeJSON(w, http.StatusOK, batchResponse{results})
}

// readBatch returns a result for each job of a request, and the valid jobs, whose results are still zero.
func (h *handler) readBatch(w http.ResponseWriter, r *http.Request, body *[]byte) (results []batchResult, valid []*batchJob, _ error) {
	if err := h.readBody(w, r, body); err != nil {
		return nil, nil, err
	}
	jobs, err := job.SplitBatch(*body)
	if err == nil {
		_, err = durability(r.Header)
	}
	if err != nil {
		return nil, nil, err
	}
	results = make([]batchResult, len(jobs))
	single, groups := singleRequest(r), make(batchGroups)
	for i, text := range jobs {
		j := &batchJob{w: &bufferedResponse{header: make(http.Header)}, r: new(*single), body: text, result: &results[i]}
		j.index = i
		if i > 0 && results[i-1].temporary() { // that job was not read, and may have the same order key
			results[i] = results[i-1]
		} else if err := h.readBatchJob(j); err != nil {
			j.respond(h.fail(j.w, j.r, err))
		} else {
			valid = append(valid, j)
			groups.add(j, j.Request.UserID, j.Request.Group, j.Request.After)
			continue
		}
		user, group := job.GroupsOf(text)
		groups.add(j, user, group, "")
	}
	return results, valid, nil
}

func (h *handler) readBatchJob(j *batchJob) (err error) {
	body := h.buffer()
	defer h.release(body)
	j.r.Body, j.r.ContentLength = io.NopCloser(bytes.NewReader(j.body)), int64(len(j.body))
	if j.Submission, err = h.receive(j.w, j.r, body); err != nil {
		return err
	}
	j.body = append(j.body[:0], *body...)
	if h.Cluster != nil && j.Request.Scope == job.ScopeShared {
		owner, _ := h.Cluster.Owner(j.r.Context(), cluster.SharedKey(j.Request.KeyName)) // the submission reports an error
		j.keyOwner = owner.ID
	}
	return nil
}

// submitInOrder submits one user's jobs, a chunk at a time. Once their owner has failed to respond, the remaining jobs are rejected
// unsent, because each chunk would wait for the same timeout.
func (h *handler) submitInOrder(r *http.Request, jobs []*batchJob, slots *semaphore.Weighted) {
	sortByStage(jobs)
	jobs = h.rejectIncomplete(jobs)
	for together := true; len(jobs) > 0; jobs = h.rejectIncomplete(slices.DeleteFunc(jobs, (*batchJob).done)) {
		chunk := jobs[:1]
		if together {
			chunk = h.firstChunk(r.Context(), jobs)
		}
		if slots.Acquire(r.Context(), int64(len(chunk))) != nil {
			return
		}
		together = h.submitChunk(r, chunk) && together
		slots.Release(int64(len(chunk)))
		unreachable := false
		heldKeys := make(map[string]bool) // the order keys of the jobs that the client will retry
		for _, j := range jobs {
			switch {
			case j.result.temporary():
				heldKeys[j.Request.OrderKey] = j.Request.Ordered()
				unreachable = unreachable || j.result.ownerFailed()
			case j.done():
			case unreachable:
				j.respond(h.fail(j.w, j.r, fault.New(fault.Unavailable, "not submitted, because the owner of this tenant did not respond")))
			case heldKeys[j.Request.OrderKey]:
				j.respond(h.fail(j.w, j.r, bulk.ErrHeld))
			}
		}
	}
}

// singleRequest returns the POST /jobs request for the jobs of a batch, which share its headers.
func singleRequest(batch *http.Request) *http.Request {
	r := withPath(batch, "/jobs")
	r.Header.Del("Content-Encoding")
	r.Header.Del("Idempotency-Key") // one key for all jobs would turn them into duplicates of the first
	return r
}

// bufferedResponse is an http.ResponseWriter that keeps a response in memory. The endpoint returns the status.
type bufferedResponse struct {
	header http.Header
	bytes.Buffer
}

func (b *bufferedResponse) Header() http.Header { return b.header }
func (b *bufferedResponse) WriteHeader(int)     {}

func (b *bufferedResponse) result(status int) batchResult {
	result := batchResult{HTTPStatus: status, Durability: b.header.Get(aqueductPrefix + "Durability"), Response: b.Bytes()}
	result.RetryAfterSeconds, _ = strconv.Atoi(b.header.Get("Retry-After")) // 0 if absent
	if !result.Response.IsValid() || result.Response.Kind() != '{' {        // a relayed response was cut off, or came from a gateway
		result.HTTPStatus = http.StatusBadGateway
		result.Response, _ = json.Marshal(errorBody{Error: "the response of the tenant's owner is unreadable; it may have accepted the job"})
	}
	return result
}

// withPath returns a copy of r with another path.
func withPath(r *http.Request, path string) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Path = path
	r.URL.RawPath = ""
	return r
}
