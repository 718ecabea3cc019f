package api

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"strconv"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// batchParallelism is the number of users whose jobs one batch submits at a time.
const batchParallelism = 32

// batchResult is the response for one job of a batch: the status, two headers and the body that POST /jobs returns for the job.
type batchResult struct {
	HTTPStatus        int            `json:"http_status"`
	RetryAfterSeconds int            `json:"retry_after_seconds,omitzero"`
	Durability        string         `json:"durability,omitempty"`
	Response          jsontext.Value `json:"response"`
}

// batch serves POST /jobs/batch. Each job takes the path of POST /jobs, so a job goes to its own tenant's owner and passes the same
// checks. The jobs of one user are submitted in order.
func (h *handler) batch(w http.ResponseWriter, r *http.Request) int {
	body := h.buffer()
	defer h.release(body)
	if err := h.readBody(w, r, body); err != nil {
		return h.fail(w, r, err)
	}
	jobs, err := job.SplitBatch(*body)
	if err == nil {
		_, err = durability(r.Header)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	results := make([]batchResult, len(jobs))
	var group errgroup.Group
	group.SetLimit(batchParallelism)
	for _, indexes := range groupByUser(jobs, auth.User(r.Context())) {
		group.Go(func() error {
			h.submitInOrder(r, jobs, indexes, results)
			return nil
		})
	}
	_ = group.Wait() // errors are in results
	if r.Context().Err() != nil {
		return statusClientClosed
	}
	return writeJSON(w, http.StatusOK, struct {
		Results []batchResult `json:"results"`
	}{results})
}

// groupByUser returns the indexes of each user's jobs. A job without a user belongs to tokenUser. Jobs that cannot be parsed form
// one group.
func groupByUser(jobs [][]byte, tokenUser string) map[string][]int {
	groups := make(map[string][]int)
	for i, body := range jobs {
		user := ""
		if draft, err := job.Parse(body, job.Hints{}); err == nil {
			user = cmp.Or(draft.UserID(), tokenUser)
		}
		groups[user] = append(groups[user], i)
	}
	return groups
}

// submitInOrder submits the jobs with the given indexes and stores their results. Once the user's owner has failed to respond,
// the remaining jobs are rejected unsent, because each would wait for the same timeout.
func (h *handler) submitInOrder(r *http.Request, jobs [][]byte, indexes []int, results []batchResult) {
	unreachable := false
	heldKeys := make(map[string]bool) // the order keys of the jobs that the client will retry
	for _, i := range indexes {
		if r.Context().Err() != nil {
			return
		}
		w, single := &bufferedResponse{header: make(http.Header)}, singleRequest(r, jobs[i])
		var status int
		switch {
		case unreachable:
			status = h.fail(w, single, fault.New(fault.Unavailable, "not submitted, because the owner of this tenant did not respond"))
		case len(heldKeys) > 0 && heldKeys[orderKeyOf(r, jobs[i])]:
			status = h.fail(w, single, fault.New(fault.Unavailable, "not submitted, because an earlier job with its order_key must be sent again"))
		default:
			status = h.submit(w, single)
		}
		if status == http.StatusTooManyRequests || status >= http.StatusInternalServerError {
			key := orderKeyOf(r, jobs[i])
			heldKeys[key] = key != ""
		}
		unreachable = unreachable || status == http.StatusBadGateway || status == http.StatusGatewayTimeout
		results[i] = w.result(status)
	}
}

// orderKeyOf returns the order key of one job of a batch, or "".
func orderKeyOf(batch *http.Request, body []byte) string {
	draft, err := job.Parse(body, job.Hints{OrderKey: orderKeyHeader(batch.Header)})
	if err != nil {
		return ""
	}
	return draft.OrderKey()
}

// singleRequest returns the POST /jobs request for one job of a batch.
func singleRequest(batch *http.Request, body []byte) *http.Request {
	r := batch.Clone(batch.Context())
	r.URL.Path, r.URL.RawPath = "/jobs", ""
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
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
