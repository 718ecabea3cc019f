package client

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
)

// BatchResult is the node's response for one job of a batch.
type BatchResult struct {
	// Receipt is set if the job was accepted or is a duplicate. Its Load is zero.
	Receipt Receipt
	// Err is the error that Submit would return for the job, or nil.
	Err error
}

// batchResponse is the body of the response to POST /jobs/batch, and to a list of messages.
type batchResponse struct {
	Results []batchItem `json:"results"`
}

type batchItem struct {
	HTTPStatus        int            `json:"http_status"`
	RetryAfterSeconds int            `json:"retry_after_seconds"`
	Durability        string         `json:"durability"`
	Response          jsontext.Value `json:"response"`
}

// itemError returns the error that a single request would return, or nil.
func (c *Client) itemError(q request, r batchItem) error {
	if r.HTTPStatus == http.StatusOK || r.HTTPStatus == http.StatusCreated {
		return nil
	}
	return c.responseError(q, &http.Response{
		StatusCode: r.HTTPStatus, Body: io.NopCloser(bytes.NewReader(r.Response)),
		Header: http.Header{"Retry-After": {strconv.Itoa(r.RetryAfterSeconds)}},
	})
}

// SubmitBatch submits up to job.MaxBatchJobs jobs in one request, and returns a result for each, in the same order. The node accepts
// or rejects each job separately. After an error, the node may have accepted some of the jobs, and the caller may safely retry the
// whole batch. All jobs get the highest durability that any of them asks for: "replicated" before "sync" before "flush".
//
// If the node rejects a job for now, it also rejects the later jobs with the same OrderKey, and those that are After
// its Group. Resend them before the next batch. An invalid member makes the later jobs After its Group invalid too.
func (c *Client) SubmitBatch(ctx context.Context, jobs []Submission) ([]BatchResult, error) {
	bodies := make([]submissionBody, len(jobs))
	durability := ""
	for i, s := range jobs {
		bodies[i] = newSubmissionBody(s)
		durability = higherDurability(durability, s.WithDurability)
	}
	return submitBatch(ctx, c, bodies, durability, false)
}

// higherDurability returns the level that covers both. The node rejects an unknown one.
func higherDurability(a, b string) string {
	if b == "replicated" || b != "" && a != "sync" && a != "replicated" {
		return b
	}
	return a
}

func submitBatch[T any](ctx context.Context, c *Client, jobs []T, durability string, watched bool) ([]BatchResult, error) {
	q := request{
		method: http.MethodPost, path: "/jobs/batch", body: map[string][]T{"jobs": jobs},
		header: http.Header{"Idempotency-Key": nil}, watched: watched,
	}
	if durability != "" {
		q.header.Set("X-Aqueduct-Durability", durability)
	}
	got, err := fetch[batchResponse](ctx, c, q)
	if err != nil {
		return nil, err
	}
	if len(got.Results) != len(jobs) {
		return nil, fmt.Errorf("%s: %d results for %d jobs: %w", q, len(got.Results), len(jobs), ErrForeign)
	}
	results := make([]BatchResult, len(jobs))
	for i, r := range got.Results {
		if err := c.itemError(q, r); err != nil {
			results[i].Err = err
		} else if err := json.Unmarshal(r.Response, &results[i].Receipt); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", q, ErrForeign, err)
		}
		results[i].Receipt.Durability = r.Durability
	}
	return results, nil
}

// RedriveFilter selects failed jobs. Zero fields select everything, except that cancelled jobs are selected only by their Reason.
type RedriveFilter struct {
	UserID string
	Target string // host[:port] as in the URL
	Reason string // a prefix of the failure reason
	// Since and Until bound the time of the failure. Since is inclusive and Until is exclusive.
	Since, Until time.Time
	// Cursor is the NextCursor of the previous page, or empty for the first page.
	Cursor string
}

// RedrivePage is the result of one call to RedriveFailed.
type RedrivePage struct {
	// Redriven has the receipt of each new job. It may be empty even if NextCursor is set.
	Redriven []Receipt `json:"redriven"`
	// NextCursor is empty on the last page.
	NextCursor string `json:"next_cursor"`
}

func (p *RedrivePage) valid() bool { return p.Redriven != nil }

// RedriveFailed redrives one page of the cluster's failed jobs that match a filter, from newest to oldest. It skips jobs that have been
// redriven before, so a caller may safely retry. RedriveMatching takes more filters.
func (c *Client) RedriveFailed(ctx context.Context, f RedriveFilter) (RedrivePage, error) {
	params := Query{UserID: f.UserID, Target: f.Target, Reason: f.Reason, Since: f.Since, Until: f.Until}.params()
	if f.Cursor != "" {
		params.Set("cursor", f.Cursor)
	}
	return fetch[RedrivePage](ctx, c, request{method: http.MethodPost, path: "/jobs/redrive", query: params})
}
