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
	// MissingNodes are the nodes and regions in the scope of StatsIn that have not reported.
	MissingNodes []string `json:"missing_nodes,omitzero"`
	Coverage
	// Other holds the remaining fields, which the OpenAPI document describes.
	Other map[string]any `json:",embed"`
}

func (s *Stats) valid() bool { return s.StartedAt != 0 }

// Stats returns the node's totals.
func (c *Client) Stats(ctx context.Context) (Stats, error) {
	return fetch[Stats](ctx, c, request{method: http.MethodGet, path: "/stats"})
}

// StatsIn is Stats whose numbers of unfinished jobs and pending webhooks are the sums over a scope.
func (c *Client) StatsIn(ctx context.Context, scope string) (Stats, error) {
	return fetch[Stats](ctx, c, request{method: http.MethodGet, path: "/stats", query: queryOf(map[string]string{"scope": scope})})
}

// Coverage says what a report with a scope covers.
type Coverage struct {
	Scope  string `json:"scope,omitzero"`
	Region string `json:"region,omitzero"` // that of the node that responds
	Nodes  int    `json:"nodes,omitzero"`  // how many have reported
	// LeftOut names the nodes and regions outside the scope. A region's name follows the word "region".
	LeftOut []string `json:"left_out,omitzero"`
}

// TargetReport holds the targets of a scope. Each has the sum of the nodes' backlogs, and of the limits of the nodes that have one.
type TargetReport struct {
	Targets  []Target       `json:"targets"`
	Backends []BackendState `json:"backends,omitzero"` // the paused ones of the node's region
	// MissingNodes are the nodes and regions in the scope that have not reported.
	MissingNodes []string `json:"missing_nodes,omitzero"`
	Coverage
}

func (r *TargetReport) valid() bool { return r.Targets != nil }

// TargetsIn is ListTargets for a scope.
func (c *Client) TargetsIn(ctx context.Context, scope string) (TargetReport, error) {
	return fetch[TargetReport](ctx, c, request{method: http.MethodGet, path: "/targets", query: queryOf(map[string]string{"scope": scope})})
}
