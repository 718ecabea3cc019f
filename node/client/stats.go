package client

import (
	"context"
	"net/http"
)

// Stats is the body of GET /stats: the totals of one node. Times are Unix ms.
type Stats struct {
	Time      int64 `json:"time"`
	StartedAt int64 `json:"started_at"`
	Accepted  int64 `json:"accepted"` // new jobs since the start

	Backlog         int `json:"backlog"` // unfinished jobs, without delayed jobs
	Delayed         int `json:"delayed"`
	InFlight        int `json:"in_flight"`
	PendingWebhooks int `json:"pending_webhooks"`
	// Other holds the remaining fields, which the OpenAPI document describes.
	Other map[string]any `json:",embed"`
}

func (s *Stats) valid() bool { return s.StartedAt != 0 }

// Stats returns the node's totals.
func (c *Client) Stats(ctx context.Context) (Stats, error) {
	return fetch[Stats](ctx, c, request{method: http.MethodGet, path: "/stats"})
}
