package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
)

// Operation is a cancellation or a deletion that is stored for the nodes that it could not reach. Its times are in Unix
// ms.
type Operation struct {
	OperationID string `json:"operation_id"`
	// Action is cancel, drop_webhooks, delete or delete_user.
	Action string `json:"action"`
	UserID string `json:"user_id,omitempty"`
	Host   string `json:"host,omitempty"`
	// JobID is set for a request about one job, and Filter is the query string of one by filter.
	JobID  string `json:"job_id,omitempty"`
	Filter string `json:"filter,omitempty"`
	// Scope is ScopeRegion or ScopeFleet, and Region is where the request was made.
	Scope     string `json:"scope"`
	Region    string `json:"region,omitempty"`
	CreatedAt int64  `json:"created_at"`
	ExpiresAt int64  `json:"expires_at"`
	// WaitsFor has the nodes that it has missed, and that have not applied it since.
	WaitsFor []string `json:"waits_for"`
}

type operationPage struct {
	Operations []Operation `json:"operations"`
	NextCursor string      `json:"next_cursor"`
}

func (p *operationPage) valid() bool { return p.Operations != nil }

// Operations iterates over the stored operations from newest to oldest, and stops after an error. It needs an admin
// token.
func (c *Client) Operations(ctx context.Context) iter.Seq2[Operation, error] {
	return func(yield func(Operation, error) bool) {
		q := request{method: http.MethodGet, path: "/operations", query: url.Values{}}
		for {
			p, err := fetch[operationPage](ctx, c, q)
			if err != nil {
				yield(Operation{}, err)
				return
			}
			for _, op := range p.Operations {
				if !yield(op, nil) {
					return
				}
			}
			if p.NextCursor == "" {
				return
			}
			q.query.Set("cursor", p.NextCursor)
		}
	}
}

// Withdrawal is the result of WithdrawOperation.
type Withdrawal struct {
	OperationID string `json:"operation_id"`
	// MissingNodes have not confirmed it. One that already has the operation applies it until it gets the withdrawal.
	MissingNodes []string `json:"missing_nodes"`
}

func (w *Withdrawal) valid() bool { return w.OperationID != "" }

// WithdrawOperation keeps a stored operation from the nodes that have not applied it yet. It undoes nothing, and needs
// an admin token.
func (c *Client) WithdrawOperation(ctx context.Context, id string) (Withdrawal, error) {
	return fetch[Withdrawal](ctx, c, request{method: http.MethodDelete, path: "/operations/" + url.PathEscape(id)})
}
