package client

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// The values of Query.Scope, besides ScopeRegion and ScopeFleet.
const (
	ScopeNode    = "node"    // the jobs of the node that gets the request
	ScopeCluster = "cluster" // the same as ScopeRegion
)

// Query selects jobs to list, cancel, redrive or delete. Zero fields select everything.
type Query struct {
	UserID  string
	Status  job.Status
	Target  string // host[:port] as in the URL
	Webhook job.WebhookState
	// PageSize is how many jobs to ask for at a time; 0 leaves it to the node.
	PageSize int

	ResponseStatus string // the status of the latest response, such as "401", or its class, such as "4xx"
	Reason         string // a prefix of the failure reason
	KeyPrefix      string // a prefix of the idempotency key
	OrderKey       string
	Group          string // selects a group's members and the jobs after it; needs UserID or a user token
	// Since and Until bound the time at which a job finished or, while it is unfinished, was accepted. Until is exclusive.
	Since, Until time.Time
	// Scope is ScopeNode, ScopeRegion or ScopeFleet. The default is ScopeFleet for one user's jobs, and else ScopeRegion.
	Scope string
	// All confirms that CancelMatching or DeleteMatching may select every job. Without it, the node rejects such a query.
	All bool
	// Again confirms that RedriveMatching may run completed jobs that it selects by Webhook.
	Again bool
	// Receiver is the host[:port] of the webhook URL.
	Receiver string
	// LeftOut, unless it is nil, is set to the nodes and regions outside the scope. A region's name follows the word "region".
	// With ScopeFleet, it names the regions that were drained or taken over, and have not responded.
	LeftOut *[]string
	// Totals, unless it is nil, is updated with each page.
	Totals *Totals
}

// Totals sums up the pages of a change by filter.
type Totals struct {
	// Oldest is when the oldest job of a redrive or a redelivery was accepted. It is zero if there was none.
	Oldest time.Time
	// Kept counts the jobs that a deletion has selected and left: unfinished ones, those with a pending webhook, and
	// those of batches. A redrive leaves the calls that lack their credentials, and jobs that another has just redriven.
	Kept int
	// OperationID is set if a cancellation or a deletion was stored for the nodes that it could not reach.
	OperationID string
}

func (t *Totals) add(p page) {
	t.Kept += p.Kept
	t.OperationID = p.OperationID
	if oldest := time.UnixMilli(p.Oldest); p.Oldest != 0 && (t.Oldest.IsZero() || oldest.Before(t.Oldest)) {
		t.Oldest = oldest
	}
}

// params returns the query string.
func (q Query) params() url.Values {
	params := queryOf(map[string]string{
		"user_id": q.UserID, "status": string(q.Status), "target": q.Target, "webhook": string(q.Webhook), "receiver": q.Receiver,
		"response_status": q.ResponseStatus, "reason": q.Reason, "key_prefix": q.KeyPrefix, "order_key": q.OrderKey, "scope": q.Scope,
		"group": q.Group,
	})
	for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !at.IsZero() {
			params.Set(name, strconv.FormatInt(at.UnixMilli(), 10))
		}
	}
	if q.PageSize != 0 {
		params.Set("limit", strconv.Itoa(q.PageSize))
	}
	return params
}

// SkippedNodesError ends an iteration that has not covered the jobs of every node. The results before it are valid.
// There is none if a cancellation or a deletion is stored for those nodes, and all of them are known to be stopped.
type SkippedNodesError struct {
	// Nodes maps the ID of each such node, or "region NAME", to the reason.
	Nodes map[string]string
	// Away means that one of them has left its cluster or is a lost region, so that a retry fails too until it returns or is cleared.
	Away bool
	// OperationID is set if the change is stored for them. Their jobs may still run until they get it.
	OperationID string
}

// Error names the nodes and the reasons.
func (e *SkippedNodesError) Error() string {
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(e.Nodes)) {
		name := id
		if !strings.Contains(id, " ") {
			name = "node " + id
		}
		parts = append(parts, fmt.Sprintf("the jobs of %s were skipped: %s", name, e.Nodes[id]))
	}
	if e.OperationID != "" {
		parts = append(parts, "the change is stored as operation "+e.OperationID+", but those jobs may still run")
	}
	return strings.Join(parts, "; ")
}

// List iterates over jobs from newest to oldest. It fetches pages as needed and stops after an error. Listed jobs have no
// headers, attempts or result.
func (c *Client) List(ctx context.Context, q Query) iter.Seq2[Job, error] {
	list := request{method: http.MethodGet, path: "/jobs", query: q.params()}
	return untilError(paginate(ctx, c, list, q, func(p page) []Job { return p.Jobs }))
}

// CancelMatching cancels the unfinished jobs that match q as the caller iterates, and yields their IDs. If q.Webhook is
// job.WebhookPending, it drops the pending webhooks of finished jobs instead.
//
// After a fault of kind Overloaded, Draining or Unavailable, the caller may wait for its RetryAfter and continue, which sends the
// request again. Other errors end the iteration. A new call is always safe.
func (c *Client) CancelMatching(ctx context.Context, q Query) iter.Seq2[string, error] {
	return c.CancelMatchingFunc(ctx, q, func(int) {})
}

// CancelMatchingFunc is CancelMatching, and calls queued for each page with the number of webhooks that report its cancellations.
func (c *Client) CancelMatchingFunc(ctx context.Context, q Query, queued func(webhooks int)) iter.Seq2[string, error] {
	params := q.params()
	if q.All {
		params.Set("all", "true")
	}
	cancel := request{method: http.MethodPost, path: "/jobs/cancel", query: params}
	return paginate(ctx, c, cancel, q, func(p page) []string {
		queued(p.Webhooks)
		return p.Cancelled
	})
}

// RedriveMatching redrives the finished jobs that match q as the caller iterates, and yields the receipts of the new jobs. Without
// Status and ResponseStatus it selects failed jobs. It skips jobs that have been redriven before, reruns that have worked, and
// cancelled jobs unless Reason selects them. changes.Headers needs q.Target. Errors are as for CancelMatching.
func (c *Client) RedriveMatching(ctx context.Context, q Query, changes HeaderChanges) iter.Seq2[Receipt, error] {
	redrive := request{method: http.MethodPost, path: "/jobs/redrive", query: q.params(), body: changes.body()}
	if q.Again {
		redrive.query.Set("again", "true")
	}
	return paginate(ctx, c, redrive, q, func(p page) []Receipt { return p.Redriven })
}

// page is a page of a list, or of a change by filter.
type page struct {
	Jobs         []Job     `json:"jobs"`
	Cancelled    []string  `json:"cancelled"`
	Redriven     []Receipt `json:"redriven"`
	Queued       []string  `json:"queued"`
	Deleted      []string  `json:"deleted"`
	Kept         int       `json:"kept"`
	Oldest       int64     `json:"oldest_created_at"`
	Webhooks     int       `json:"webhooks_queued"`
	NextCursor   string    `json:"next_cursor"`
	LeftOut      []string  `json:"left_out"`
	OperationID  string    `json:"operation_id"`
	MayStillRun  bool      `json:"may_still_run"`
	SkippedNodes []struct {
		NodeID string `json:"node_id"`
		Error  string `json:"error"`
		Away   bool   `json:"away"`
	} `json:"skipped_nodes"`
}

func (p *page) valid() bool {
	return p.Jobs != nil || p.Cancelled != nil || p.Redriven != nil || p.Queued != nil || p.Deleted != nil
}

// paginate yields the items of each page. If the caller continues after a temporary rejection, it requests the
// same page again.
func paginate[T any](ctx context.Context, c *Client, first request, filter Query, items func(page) []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		q, skipped := first, &SkippedNodesError{Nodes: make(map[string]string)}
		q.query = maps.Clone(q.query)
		for more := true; more; {
			p, err := fetch[page](ctx, c, q)
			if err != nil {
				if !yield(none, err) || !temporary(err) {
					return
				}
				continue
			}
			if filter.LeftOut != nil && (p.LeftOut != nil || !q.query.Has("cursor")) { // later pages ask fewer regions
				*filter.LeftOut = p.LeftOut
			}
			if filter.Totals != nil {
				filter.Totals.add(p)
			}
			for _, item := range items(p) {
				if !yield(item, nil) {
					return
				}
			}
			for _, n := range p.SkippedNodes {
				skipped.Nodes[n.NodeID], skipped.Away = n.Error, skipped.Away || n.Away
			}
			skipped.OperationID = p.OperationID
			if p.OperationID != "" && !p.MayStillRun { // only the last page has one
				return
			}
			more = p.NextCursor != ""
			q.query.Set("cursor", p.NextCursor)
		}
		if len(skipped.Nodes) > 0 {
			yield(none, skipped)
		}
	}
}

func temporary(err error) bool {
	return fault.Is(err, fault.Overloaded) || fault.Is(err, fault.Draining) || fault.Is(err, fault.Unavailable)
}

// untilError ends an iteration after its first error.
func untilError[T any](all iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for item, err := range all {
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}
