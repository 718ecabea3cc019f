package client

import (
	"encoding/base64"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Job is a job as the node returns it. It marshals to the same JSON, without the fields that the node omitted. Times are
// Unix milliseconds.
type Job struct {
	JobID             string            `json:"job_id"`
	Status            job.Status        `json:"status"`
	UserID            string            `json:"user_id"`
	IdempotentKey     string            `json:"idempotent_key,omitzero"`
	OrderKey          string            `json:"order_key,omitzero"`
	Group             string            `json:"group,omitzero"`
	After             string            `json:"after,omitzero"` // the group that the job waits for
	URL               string            `json:"url"`
	PoolID            string            `json:"pool_id,omitzero"`
	Method            string            `json:"method"`
	WebhookURL        string            `json:"webhook_url"`
	CreatedAt         int64             `json:"created_at"`
	ExecuteBefore     int64             `json:"execute_before"` // 0 if unset
	ExecuteAfter      int64             `json:"execute_after,omitzero"`
	MaxRetries        int               `json:"max_retries"`
	WebhookMaxRetries *int              `json:"webhook_max_retries,omitzero"` // nil: the default
	TimeoutMS         *int64            `json:"timeout_ms,omitzero"`          // nil: the target's timeout applies
	Cost              float64           `json:"cost,omitzero"`                // 0 if unset
	Priority          string            `json:"priority,omitzero"`            // "high", "low", or empty for normal
	Reason            string            `json:"reason,omitzero"`              // why it failed
	RedriveOf         string            `json:"redrive_of,omitzero"`
	RedrivenAs        string            `json:"redriven_as,omitzero"`     // the latest job that reruns this job
	ResponseStatus    int               `json:"response_status,omitzero"` // of the latest attempt that has ended; 0 without a response
	DurationMS        *int64            `json:"duration_ms,omitzero"`     // of that attempt; nil if there is none
	Webhook           Webhook           `json:"webhook"`
	Headers           map[string]string `json:"headers,omitzero"`  // secrets redacted; nil in a list
	Waiting           *Waiting          `json:"waiting,omitzero"`  // nil in a list, or if the job is not waiting
	Attempts          []Attempt         `json:"attempts,omitzero"` // nil in a list
	Result            *Result           `json:"result,omitzero"`   // nil until the job has ended

	WebhookHeaders map[string]string `json:"webhook_headers,omitzero"` // secrets redacted; nil in a list

	Route           string `json:"route,omitzero"`            // the route through which the call arrived
	Model           string `json:"model,omitzero"`            // the model that such a call names
	BatchID         string `json:"batch_id,omitzero"`         // the batch whose line the job runs
	Region          string `json:"region,omitzero"`           // of the node that has the job; only in lists
	RequestWithheld bool   `json:"request_withheld,omitzero"` // the request was not stored, so the job cannot be redriven

	RetriesFromTarget bool   `json:"retries_from_target,omitzero"` // MaxRetries is set in the target's entry, not by the job
	FinalURL          string `json:"final_url,omitzero"`           // where redirects have led, with secrets redacted; empty in a list

	Progress Progress `json:"progress,omitzero"`

	// JobGone is set only by Map; see Receipt.JobGone. Such a job has only JobID, Status, UserID and IdempotentKey.
	JobGone bool `json:"job_gone,omitzero"`
}

// Progress divides the time since a job was accepted into waiting and running.
type Progress struct {
	Phase     string `json:"phase"` // waiting, running or finished
	ElapsedMS int64  `json:"elapsed_ms"`
	WaitMS    int64  `json:"wait_ms"`
	RunMS     int64  `json:"run_ms"`
	// WaitReason is what a waiting job waits for now, and what any other job has waited for the longest. See docs/reference/pacing.md.
	WaitReason string `json:"wait_reason,omitzero"`
	Backend    string `json:"backend,omitzero"` // the pool member or the host that got the latest request
}

func (j *Job) valid() bool { return j.JobID != "" }

// Waiting explains why a job waits and when it may run.
type Waiting struct {
	For      string `json:"for"`               // the reason; see docs/guides/results.md
	Position int    `json:"position,omitzero"` // 1 is next; 0 while the job is not in its queue
	ETAMS    int64  `json:"eta_ms"`            // estimated time until dispatch; 0 if there is no estimate
	Since    int64  `json:"since"`             // Unix ms
	// WaitsFor is the ID of the first unfinished job with the same order key, if For is "order".
	WaitsFor string `json:"waits_for,omitzero"`
	// DownSince is when the target went down, and HeldUntil when its jobs begin to fail, if For is "target_down". Both are Unix ms.
	DownSince int64 `json:"down_since,omitzero"`
	HeldUntil int64 `json:"held_until,omitzero"`
	// LastError is then the latest failure at the target.
	LastError string `json:"last_error,omitzero"`
}

// Attempt is one request to the target.
type Attempt struct {
	Number         int            `json:"number"` // from 1
	StartedAt      int64          `json:"started_at"`
	DurationMS     int64          `json:"duration_ms"`
	ResponseStatus int            `json:"response_status"` // 0: no response
	Error          job.ErrorClass `json:"error,omitzero"`
	Late           bool           `json:"late,omitzero"`
	MaybeExecuted  bool           `json:"maybe_executed,omitzero"`
	RetryAfter     string         `json:"retry_after,omitzero"` // as the target sent it
	RetryWaitMS    int64          `json:"retry_wait_ms,omitzero"`
	MemberID       string         `json:"member_id,omitzero"`    // the pool member that got the request
	InputTokens    int            `json:"input_tokens,omitzero"` // as a model's response reports them
	OutputTokens   int            `json:"output_tokens,omitzero"`
}

// Webhook is the delivery state of a job's webhook.
type Webhook struct {
	State       job.WebhookState `json:"state"`
	Attempts    int              `json:"attempts"`
	LastStatus  int              `json:"last_status"` // 0: none
	LastError   job.ErrorClass   `json:"last_error,omitzero"`
	DeliveredAt int64            `json:"delivered_at,omitzero"`
	// LastLocation is where the receiver has redirected the last attempt to, without credentials and query.
	LastLocation string `json:"last_location,omitzero"`
}

// Result is the response of the attempt that finished the job.
type Result struct {
	ResponseStatus int    `json:"response_status"` // 0: no response
	ContentType    string `json:"content_type"`
	Body           string `json:"body"` // see Bytes
	BodyEncoding   string `json:"body_encoding,omitzero"`
	BodyTruncated  bool   `json:"body_truncated"`
	// Headers are the response's headers, without Set-Cookie and hop-by-hop headers.
	Headers job.ResponseHeaders `json:"headers,omitzero"`
	// DecodedBody is the text of a compressed Body, and otherwise empty. DecodedTruncated is set if it is only the start.
	DecodedBody      string `json:"decoded_body,omitzero"`
	DecodedTruncated bool   `json:"decoded_truncated,omitzero"`
}

// Bytes returns the stored body exactly as the target sent it. BodyTruncated reports whether it is incomplete.
func (r *Result) Bytes() ([]byte, error) { return bodyBytes(r.Body, r.BodyEncoding) }

// bodyBytes decodes a body from its JSON representation.
func bodyBytes(text, encoding string) ([]byte, error) {
	switch encoding {
	case "":
		return []byte(text), nil
	case job.EncodingBase64:
		return base64.StdEncoding.DecodeString(text)
	default:
		return nil, fmt.Errorf("unknown body encoding %q", encoding)
	}
}
