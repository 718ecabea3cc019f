package client

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"strconv"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Submission is a job to submit. Zero fields are omitted, and the node reports any missing required field.
type Submission struct {
	UserID         string            `json:"user_id,omitzero"`
	IdempotentKey  string            `json:"idempotent_key,omitzero"`
	URL            string            `json:"url,omitzero"`
	PoolID         string            `json:"pool_id,omitzero"`
	Method         string            `json:"method,omitzero"`
	Headers        map[string]string `json:"headers,omitzero"`
	Body           []byte            `json:"-"` // any bytes
	WebhookURL     string            `json:"webhook_url,omitzero"`
	ExecuteBefore  int64             `json:"execute_before,omitzero"` // Unix ms
	Scope          string            `json:"idempotency_scope,omitzero"`
	MaxRetries     *int              `json:"max_retries,omitzero"`
	TimeoutMS      *int64            `json:"timeout_ms,omitzero"`
	WithDurability string            `json:"-"` // "replicated", "sync", "flush", or empty for the node's default
	// WebhookMaxRetries limits the retries of the webhook: 0 to 100, -1 for 24 hours, or nil for the default of 10.
	WebhookMaxRetries *int `json:"webhook_max_retries,omitzero"`
	// ExecuteAfter, in Unix ms, or DelayMS holds the job back for up to 30 days. At most one of the two may be set.
	ExecuteAfter int64 `json:"execute_after,omitzero"`
	DelayMS      int64 `json:"delay_ms,omitzero"`
	// Cost is what an attempt uses of the target's cost_per_minute. 0 means 1, or the estimated tokens with cost: llm_tokens.
	Cost float64 `json:"cost,omitzero"`
	// StreamResponse lets Client.Response read the target's response as it arrives.
	StreamResponse bool `json:"stream_response,omitzero"`
	// Priority orders the tenant's jobs at the target: "high", "normal" or "low". Empty means normal.
	Priority string `json:"priority,omitzero"`
	// OrderKey makes the job wait until the user's earlier jobs with the same order key have finished.
	OrderKey string `json:"order_key,omitzero"`
	// Group makes the job a member of the user's group of that name.
	Group string `json:"group,omitzero"`
	// After makes the job wait until no member of that group is unfinished, so submit the members first. A POST
	// without a Body gets their results as JSON.
	After string `json:"after,omitzero"`
	// WebhookHeaders are sent with each delivery of the webhook.
	WebhookHeaders map[string]string `json:"webhook_headers,omitzero"`
}

// Receipt is the node's response to a submission.
type Receipt struct {
	JobID  string     `json:"job_id"`
	Status job.Status `json:"status"`
	// Duplicate is true if the idempotency key already had a job. JobID then identifies that job.
	Duplicate bool `json:"duplicate,omitzero"`
	// PayloadMismatch is true if the existing job has a different payload.
	PayloadMismatch bool `json:"payload_mismatch,omitzero"`
	// JobGone is true if the existing job has run, and the node has deleted it for room. JobID then gets NotFound.
	JobGone bool `json:"job_gone,omitzero"`
	// ResultKey is the key of the existing job's result in the shared idempotency store. It is empty if the result is not
	// there.
	ResultKey string `json:"result_key,omitzero"`
	RedriveOf string `json:"redrive_of,omitzero"`
	// Durability is the durability level with which a new job was stored: "replicated", "sync" or "flush".
	Durability string `json:"-"`
	// Load is how full the target's queue is; zero for a duplicate.
	Load Load `json:"-"`
}

func (r *Receipt) valid() bool { return r.JobID != "" }

// Load is how full a target's queue is.
type Load struct {
	ActiveQueues, UpstreamBacklog, QueueBacklog int
	Pressure                                    float64 // 0..1
}

// Submit submits a job.
//
// In a cluster, the client remembers the user's owner for a minute, or until a submission fails. It asks a load
// balancer for that node with the headers X-Aquifer-Prefer-Node and Fly-Prefer-Instance-Id, which saves a hop.
func (c *Client) Submit(ctx context.Context, s Submission) (Receipt, error) {
	q := request{
		method: http.MethodPost, path: "/jobs", body: newSubmissionBody(s),
		// A nil value lets net/http retry the request on a new connection. The header itself is not sent.
		header: http.Header{"Idempotency-Key": nil},
	}
	if s.WithDurability != "" {
		q.header.Set("X-Aqueduct-Durability", s.WithDurability)
	}
	if s.Scope == "shared" { // the owner of a shared key is not the user's
		return c.receipt(ctx, q)
	}
	hint := c.owners.hint(q.header, s.UserID)
	r, h, err := c.receiptWithHeader(ctx, q)
	c.owners.update(s.UserID, hint, h.Get("X-Aquifer-Cluster-Owner"))
	return r, err
}

// Redrive runs a finished job again as a new job. A repeat returns that job as a Duplicate.
func (c *Client) Redrive(ctx context.Context, id string) (Receipt, error) {
	return c.receipt(ctx, request{method: http.MethodPost, path: pathOf(id) + "/redrive"})
}

// HeaderChanges are the headers that a redrive sets in the new job. Each replaces the header of the same name, if there is one.
type HeaderChanges struct {
	Headers        map[string]string `json:"headers,omitempty"`
	WebhookHeaders map[string]string `json:"webhook_headers,omitempty"`
}

// body returns the body of a redrive, or nil if there are no changes.
func (h HeaderChanges) body() any {
	if len(h.Headers)+len(h.WebhookHeaders) == 0 {
		return nil
	}
	return h
}

// RedriveWith is Redrive with other headers. A repeat gets a fault of kind Conflict if the new job lacks them.
func (c *Client) RedriveWith(ctx context.Context, id string, changes HeaderChanges) (Receipt, error) {
	return c.receipt(ctx, request{method: http.MethodPost, path: pathOf(id) + "/redrive", body: changes.body()})
}

// RedriveAgain is RedriveWith that creates a new job even if the job has been redriven before.
func (c *Client) RedriveAgain(ctx context.Context, id string, changes HeaderChanges) (Receipt, error) {
	again := request{method: http.MethodPost, path: pathOf(id) + "/redrive", body: changes.body()}
	again.query = queryOf(map[string]string{"again": "true"})
	return c.receipt(ctx, again)
}

// RedriveWebhook schedules another delivery of a finished job's result to its webhook, or ends the backoff of a pending one.
func (c *Client) RedriveWebhook(ctx context.Context, id string) error {
	return c.RedriveWebhookWith(ctx, id, nil)
}

func (c *Client) receipt(ctx context.Context, q request) (Receipt, error) {
	r, _, err := c.receiptWithHeader(ctx, q)
	return r, err
}

// receiptWithHeader also returns the response's header, which is nil after an error.
func (c *Client) receiptWithHeader(ctx context.Context, q request) (Receipt, http.Header, error) {
	var r Receipt
	h, err := c.call(ctx, q, &r)
	if err != nil {
		return Receipt{}, nil, err
	}
	r.Durability = header(h, "Durability")
	r.Load = Load{
		ActiveQueues:    number(h, "Active-Queues"),
		UpstreamBacklog: number(h, "Upstream-Backlog"),
		QueueBacklog:    number(h, "Queue-Backlog"),
	}
	r.Load.Pressure, _ = strconv.ParseFloat(header(h, "Admission-Pressure"), 64) // informational; 0 if malformed
	return r, h, nil
}

func number(h http.Header, name string) int {
	n, _ := strconv.Atoi(header(h, name)) // informational; 0 if malformed
	return n
}

// submissionBody is the JSON form of a Submission. The body is sent as text if it is valid UTF-8, and as base64 otherwise.
type submissionBody struct {
	Submission
	Text   string `json:"body,omitzero"`
	Base64 string `json:"body_base64,omitzero"`
}

func newSubmissionBody(s Submission) submissionBody {
	w := submissionBody{Submission: s}
	if utf8.Valid(s.Body) {
		w.Text = string(s.Body)
	} else {
		w.Base64 = base64.StdEncoding.EncodeToString(s.Body)
	}
	return w
}

func pathOf(id string) string { return "/jobs/" + url.PathEscape(id) }

// Get returns a job.
func (c *Client) Get(ctx context.Context, id string) (Job, error) {
	return fetch[Job](ctx, c, request{method: http.MethodGet, path: pathOf(id)})
}

// Peek is like Get, but returns only the first 64 KiB of a large result.
func (c *Client) Peek(ctx context.Context, id string) (Job, error) {
	return fetch[Job](ctx, c, request{method: http.MethodGet, path: pathOf(id), query: url.Values{"result": {"start"}}})
}
