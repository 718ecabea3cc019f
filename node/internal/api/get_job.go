package api

import (
	"encoding/json/jsontext"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// summary is the JSON form of a job in a list. Times are Unix milliseconds.
type summary struct {
	JobID             string      `json:"job_id"`
	Status            job.Status  `json:"status"`
	UserID            string      `json:"user_id"`
	IdempotentKey     string      `json:"idempotent_key,omitempty"` // absent if a migrated store had only its hash
	URL               string      `json:"url"`                      // empty for a pool job
	PoolID            string      `json:"pool_id,omitempty"`
	Method            string      `json:"method"`
	WebhookURL        string      `json:"webhook_url"`
	CreatedAt         int64       `json:"created_at"`
	ExecuteBefore     int64       `json:"execute_before"` // 0 if unset
	ExecuteAfter      int64       `json:"execute_after,omitempty"`
	OrderKey          string      `json:"order_key,omitempty"`
	MaxRetries        int         `json:"max_retries"`
	WebhookMaxRetries *int        `json:"webhook_max_retries,omitempty"` // absent: the default
	TimeoutMS         *int64      `json:"timeout_ms,omitempty"`          // absent: the target's timeout applies
	Cost              float64     `json:"cost,omitzero"`                 // absent: 1, or the estimated tokens
	Priority          string      `json:"priority,omitempty"`            // absent: normal
	Reason            string      `json:"reason,omitempty"`              // why it failed
	RedriveOf         string      `json:"redrive_of,omitempty"`
	RedrivenAs        string      `json:"redriven_as,omitempty"`
	ResponseStatus    int         `json:"response_status,omitzero"` // of the latest attempt that has ended; absent without a response
	DurationMS        *int64      `json:"duration_ms,omitempty"`    // of that attempt
	Webhook           webhookView `json:"webhook"`

	Route           string `json:"route,omitempty"`
	Model           string `json:"model,omitempty"`
	BatchID         string `json:"batch_id,omitempty"`         // of the batch whose line it runs
	RequestWithheld bool   `json:"request_withheld,omitempty"` // the job cannot be redriven

	RetriesFromTarget bool `json:"retries_from_target,omitzero"` // MaxRetries is that of the target's entry

	Progress progress.View `json:"progress,omitzero"`
	Region   string        `json:"region,omitzero"` // of the node that has the job; only in lists
}

// detail is the JSON form of a job in GET /jobs/{id}.
type detail struct {
	summary
	Headers  map[string]string `json:"headers"`           // secrets redacted
	Waiting  *waiting          `json:"waiting,omitempty"` // absent unless the job waits
	Attempts []attemptView     `json:"attempts"`
	Result   *resultView       `json:"result,omitempty"` // absent until the job has ended

	WebhookHeaders map[string]string `json:"webhook_headers,omitempty"` // secrets redacted
	FinalURL       string            `json:"final_url,omitempty"`       // absent unless the result came after a redirect
}

type webhookView struct {
	State       job.WebhookState `json:"state"`
	Attempts    int              `json:"attempts"`
	LastStatus  int              `json:"last_status"` // 0 if the last attempt got no response, or none was made
	LastError   job.ErrorClass   `json:"last_error,omitempty"`
	DeliveredAt int64            `json:"delivered_at,omitempty"`

	LastLocation string `json:"last_location,omitempty"` // of a redirect
}

type attemptView struct {
	Number         int            `json:"number"`
	StartedAt      int64          `json:"started_at"`
	DurationMS     int64          `json:"duration_ms"`
	ResponseStatus int            `json:"response_status"` // 0: no response
	Error          job.ErrorClass `json:"error,omitempty"`
	Late           bool           `json:"late,omitempty"`
	MaybeExecuted  bool           `json:"maybe_executed,omitempty"`
	RetryAfter     string         `json:"retry_after,omitempty"` // as the target sent it
	RetryWaitMS    int64          `json:"retry_wait_ms,omitempty"`
	MemberID       string         `json:"member_id,omitempty"` // the pool member that got the request
	InputTokens    int            `json:"input_tokens,omitempty"`
	OutputTokens   int            `json:"output_tokens,omitempty"`
}

type resultView struct {
	ResponseStatus int                 `json:"response_status"` // 0: no response
	ContentType    string              `json:"content_type"`
	Body           string              `json:"body"`
	BodyEncoding   string              `json:"body_encoding,omitempty"`
	BodyTruncated  bool                `json:"body_truncated"`
	Headers        job.ResponseHeaders `json:"headers,omitzero"`
	// DecodedBody is the text of a compressed Body, and DecodedTruncated is set if it is only the start.
	DecodedBody      string `json:"decoded_body,omitzero"`
	DecodedTruncated bool   `json:"decoded_truncated,omitzero"`
}

// getJob serves GET /jobs/{id}.
func (h lookup) getJob(w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	s, err := h.Jobs.Get(r.Context(), id)
	if err != nil {
		return h.getJobElsewhere(w, r, id, err)
	}
	return h.writeDetail(w, r, s, h.waitingOf(r.Context(), s))
}

// getJobElsewhere serves a job that the local store has not returned. The members are asked before Valkey, which may be far away,
// unless one of them could keep the client waiting.
func (h lookup) getJobElsewhere(w http.ResponseWriter, r *http.Request, id job.ID, err error) int {
	membersFirst := h.Cluster != nil && h.Orphan != nil && asFault(err).Kind == fault.NotFound && h.Cluster.AllRespond()
	got, status := &heldResponse{header: make(http.Header), client: w}, 0
	if membersFirst {
		status = h.Cluster.ToHolder(got, r, id)
	}
	if got.out != nil {
		return status
	}
	complete := jsontext.Value(got.Bytes()).IsValid(jsontext.AllowInvalidUTF8(true))
	if status != http.StatusOK || !complete {
		if s, ok := h.orphan(r, id); ok {
			return h.writeDetail(w, r, s, nil)
		}
	}
	switch {
	case membersFirst && status == 0:
		return h.notAtMembers(w, r, id, err)
	case !complete:
		return h.forwardJobLookup(w, r, id, err)
	}
	_ = got.passOn(status) // a disconnected client cannot be sent an error
	return status
}

// writeDetail responds with a job.
func (h *handler) writeDetail(w http.ResponseWriter, r *http.Request, s job.Snapshot, wait *waiting) int {
	s, shown := h.progressOf(r.Context(), s)
	v := h.detailOf(s)
	v.Waiting, v.Progress = wait, shown
	if !s.State.Phase().Ended() {
		return writeJSON(w, http.StatusOK, v)
	}
	return h.writeWithResult(w, r, s, func(result *resultView) any {
		v.Result = result
		return v
	})
}

func (h *handler) summaryOf(s job.Snapshot) summary {
	r := &s.Job.Request
	v := summary{
		JobID: s.Job.ID.String(), Status: s.State.Phase(), UserID: r.UserID, URL: job.RedactURL(r.URL), PoolID: r.PoolID,
		Method: r.Method, WebhookURL: r.ShownWebhookURL(), CreatedAt: s.Job.CreatedAt, ExecuteBefore: r.ExecuteBefore,
		MaxRetries: r.MaxRetries, WebhookMaxRetries: r.WebhookMaxRetries, Cost: r.Cost, Reason: s.State.Reason, ExecuteAfter: r.ExecuteAfter,
		Webhook: webhookView{
			State: s.Webhook.Phase(), Attempts: s.Webhook.Attempts, LastStatus: s.Webhook.LastStatus,
			LastError: s.Webhook.LastError, LastLocation: s.Webhook.LastLocation, DeliveredAt: s.Webhook.DeliveredAt,
		},
	}
	v.IdempotentKey, v.OrderKey, v.ResponseStatus = shownKey(r), r.OrderKey, s.State.LatestStatus()
	v.Route, v.Model, v.RequestWithheld = r.Route, routing.ModelOf(r.Call), r.Withheld != nil
	if rules := h.Delivery.Of(s.Job); rules.SetsRetries(s.Job) {
		v.MaxRetries, v.RetriesFromTarget = rules.MaxRetries, true
	}
	if r.BatchLine != nil {
		v.BatchID = r.BatchLine.Batch
	}
	if r.TimeoutMS != job.UnsetTimeout {
		v.TimeoutMS = &r.TimeoutMS
	}
	if r.Priority != job.PriorityNormal {
		v.Priority = r.Priority.String()
	}
	if n := len(s.State.Attempts); n > 0 {
		v.DurationMS = &s.State.Attempts[n-1].DurationMS
	}
	if !s.State.RedrivenAs.IsZero() {
		v.RedrivenAs = s.State.RedrivenAs.String()
	}
	if !s.Job.RedriveOf.IsZero() {
		v.RedriveOf = s.Job.RedriveOf.String()
	}
	return v
}

// shownKey returns a request's idempotency key, or "" if only its hash is known or the client has sent none.
func shownKey(r *job.Request) string {
	if r.KeyHashed || r.Attached {
		return ""
	}
	return r.KeyName
}

func (h *handler) detailOf(s job.Snapshot) detail {
	v := detail{summary: h.summaryOf(s), Headers: s.Job.Request.Shown(), Attempts: make([]attemptView, len(s.State.Attempts))}
	v.FinalURL = s.State.ResponseHeaders().Get(dispatch.FinalURLHeader)
	v.WebhookHeaders = s.Job.Request.ShownWebhookHeaders()
	for i, a := range s.State.Attempts {
		v.Attempts[i] = attemptView{
			Number: a.Number, StartedAt: a.StartedAt, DurationMS: a.DurationMS, ResponseStatus: a.Status,
			Error: a.Error, Late: a.Late, MaybeExecuted: a.MaybeExecuted, RetryAfter: a.RetryAfter, RetryWaitMS: a.RetryWaitMS,
			MemberID: a.Member, InputTokens: int(a.InputTokens), OutputTokens: int(a.OutputTokens),
		}
	}
	return v
}

// resultOf returns the JSON form of a finished job's result. Its fields are empty if there was no response.
func (h *handler) resultOf(s job.State, body *resultbody.Body, memory *bodymem.Account) *resultView {
	shown := s.Result.Show(nil)
	v := &resultView{
		ResponseStatus: s.ResponseStatus(), Body: shown.Body, BodyEncoding: shown.BodyEncoding, BodyTruncated: shown.BodyTruncated,
		Headers: s.ResponseHeaders(),
	}
	if s.Result != nil {
		v.ContentType = s.Result.ContentType
		v.DecodedBody, v.DecodedTruncated = h.decodedBody(s.Result, body, memory)
	}
	return v
}
