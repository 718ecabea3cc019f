package client

import (
	"context"
	"net/http"
	"net/url"
)

// Target is the state of a target on one node. Times are Unix ms.
type Target struct {
	Target        string    `json:"target,omitzero"` // scheme://host[:port]; empty for a host that only has an override
	Host          string    `json:"host"`
	State         string    `json:"state"` // running or paused
	RPS           Limit     `json:"rps"`
	MaxConcurrent Limit     `json:"max_concurrent"`
	Override      *Override `json:"ordered,omitzero"` // nil without one
	Backlog       int       `json:"backlog"`          // unfinished jobs
	InFlight      int       `json:"in_flight"`
	// PausedNodes counts the nodes in the scope of TargetsIn that have paused the host. State is paused only if all have.
	PausedNodes int `json:"paused_nodes,omitzero"`
	// Bottleneck is zero unless jobs wait. DrainMS is the time until the last of them starts, and a lower bound while Bottleneck.RPS is 0.
	Bottleneck Bottleneck `json:"bottleneck,omitzero"`
	DrainMS    int64      `json:"drain_ms,omitzero"`
	// Limits has the totals behind RPS and MaxConcurrent. Only TargetsIn with a scope sets it.
	Limits []LimitTotal `json:"limits,omitzero"`
	// Other holds the remaining fields, which the OpenAPI document describes.
	Other map[string]any `json:",embed"`
}

// Limit is a target's rate or concurrency limit, and its source.
type Limit struct {
	Effective  float64  `json:"effective"`
	Configured float64  `json:"configured"`       // from the override or the file
	Source     string   `json:"source"`           // configured, slow start, auto, or a response header
	Learned    *float64 `json:"learned,omitzero"` // from that header
	Since      int64    `json:"since,omitzero"`   // when the header was last received
	Stale      bool     `json:"stale,omitzero"`   // the header is so old that the limit is rising again
	Reason     string   `json:"reason,omitzero"`  // the measurement behind max_concurrent: auto
	Default    bool     `json:"default,omitzero"` // the limit has its built-in value and no override
	// Total is set with a scope if nodes divide the limit. Effective is then only the part of the busy nodes.
	Total float64 `json:"total,omitzero"`
}

// LimitTotal is a limit, with its origin and its present division among nodes.
type LimitTotal struct {
	Name   string  `json:"name"` // rps or max_concurrent
	Total  float64 `json:"total"`
	Origin string  `json:"origin"` // default, job_default, file, override, backends, header or learned
	Scope  string  `json:"scope"`  // node, region or fleet: the nodes that have Total together
	// Summary states the limit in words, and Division says who holds how much of it.
	Summary  string   `json:"summary"`
	Division []string `json:"division,omitzero"`
	// Other holds the remaining fields, which the OpenAPI document describes.
	Other map[string]any `json:",embed"`
}

// Override is an operator's pause or limits of a host.
type Override struct {
	Paused        bool    `json:"paused,omitzero"`
	RPS           float64 `json:"rps,omitzero"`
	MaxConcurrent int     `json:"max_concurrent,omitzero"`
	Until         int64   `json:"until,omitzero"` // when the limits expire; 0 if they never do
	At            int64   `json:"at"`
	// Scope is "node", "region" or "fleet": the nodes for which the limits are totals. Without it, they apply to each
	// node.
	Scope string `json:"scope,omitzero"`
}

// TargetLimits are the limits that LimitTarget sets. A nil limit keeps its configured value.
type TargetLimits struct {
	RPS           *float64 `json:"rps,omitzero"`
	MaxConcurrent *int     `json:"max_concurrent,omitzero"`
	TTLSeconds    int64    `json:"ttl_seconds,omitzero"` // 0: the limits never expire
}

// Targets returns the targets that the node knows, followed by the hosts that only have an override.
func (c *Client) Targets(ctx context.Context) ([]Target, error) {
	return c.targets(ctx, request{method: http.MethodGet, path: "/targets"})
}

// PauseTarget stops dispatch to a host[:port], and returns the host's targets.
func (c *Client) PauseTarget(ctx context.Context, host string) ([]Target, error) {
	return c.targets(ctx, request{method: http.MethodPost, path: targetPath(host) + "/pause"})
}

// ResumeTarget ends the pause of a host[:port], and returns the host's targets.
func (c *Client) ResumeTarget(ctx context.Context, host string) ([]Target, error) {
	return c.targets(ctx, request{method: http.MethodPost, path: targetPath(host) + "/resume"})
}

// LimitTarget replaces the limit override of a host[:port], and returns the host's targets. The zero value removes the override.
func (c *Client) LimitTarget(ctx context.Context, host string, l TargetLimits) ([]Target, error) {
	return c.targets(ctx, request{method: http.MethodPut, path: targetPath(host) + "/limits", body: l})
}

// The scopes of a Query, a report and a change of a target, besides ScopeNode.
const (
	ScopeRegion = "region" // every node of the cluster
	ScopeFleet  = "fleet"  // every node of every region
)

// LimitTargetIn is LimitTarget for each node of a scope, including those that start later.
func (c *Client) LimitTargetIn(ctx context.Context, scope, host string, l TargetLimits) (TargetList, error) {
	query := queryOf(map[string]string{"scope": scope})
	return fetch[TargetList](ctx, c, request{method: http.MethodPut, path: targetPath(host) + "/limits", query: query, body: l})
}

func targetPath(host string) string { return "/targets/" + url.PathEscape(host) }

func (c *Client) targets(ctx context.Context, q request) ([]Target, error) {
	list, err := fetch[TargetList](ctx, c, q)
	return list.Targets, err
}

// TargetList is the state of targets and backends.
type TargetList struct {
	Targets  []Target       `json:"targets"`
	Backends []BackendState `json:"backends,omitzero"`
	// MissingNodes have not confirmed a change, or the state of Backends.
	MissingNodes []string `json:"missing_nodes,omitzero"`
	// StoppedNodes have not got a change, but neither run nor hold jobs. They ask for it when they start.
	StoppedNodes []string `json:"stopped_nodes,omitzero"`
	// OtherRegions lists the regions that have a backend at the server of one of Backends, or have not responded.
	OtherRegions []RegionBackend `json:"other_regions,omitzero"`
	// OnlyThisNode is set if there are other nodes, which a change does not cover.
	OnlyThisNode bool `json:"only_this_node,omitzero"`
	// LeftOut names the other nodes and regions that the change of a host does not cover. A region's name follows the word "region".
	LeftOut []string `json:"left_out,omitzero"`
	// Scope repeats the scope of a change.
	Scope string `json:"scope,omitzero"`
	// PendingWebhooks is how many webhooks the node had for a host when it was resumed.
	PendingWebhooks int `json:"pending_webhooks,omitzero"`
	// Summary says what a change has reached, and Warnings what it has left.
	Summary  string    `json:"summary,omitzero"`
	Warnings []Warning `json:"warnings,omitzero"`
}

// RegionBackend is the state of another region's backends at the server of the backend with PoolID and Name. State is unknown if
// the region or one of its nodes has not responded.
type RegionBackend struct {
	Region string `json:"region"`
	BackendState
}

func (l *TargetList) valid() bool { return l.Targets != nil }

// BackendState says whether a backend is paused.
type BackendState struct {
	PoolID   string `json:"pool_id"` // the name of the route that lists the backend, or the pool in which it has registered
	Name     string `json:"name"`
	State    string `json:"state"`     // running, draining, or paused once no request is in flight
	InFlight int    `json:"in_flight"` // on all nodes, unless the backend is running
}

// ListTargets is Targets that also returns the paused backends.
func (c *Client) ListTargets(ctx context.Context) (TargetList, error) {
	return fetch[TargetList](ctx, c, request{method: http.MethodGet, path: "/targets"})
}

// SetPaused pauses or resumes a route, a host, or the backends with a name or address. route, unless it is "", restricts the
// backends to those of one route. A change to a backend applies to the whole cluster.
func (c *Client) SetPaused(ctx context.Context, name, route string, paused bool) (TargetList, error) {
	return c.SetPausedIn(ctx, "", name, route, paused)
}

// SetPausedInFleet is SetPaused that also covers the other regions: a host, or their backends at the same servers.
func (c *Client) SetPausedInFleet(ctx context.Context, name, route string, paused bool) (TargetList, error) {
	return c.SetPausedIn(ctx, ScopeFleet, name, route, paused)
}

// SetPausedIn is SetPaused for a scope. The change is confirmed if the list has no MissingNodes, and none of its OtherRegions is unknown.
func (c *Client) SetPausedIn(ctx context.Context, scope, name, route string, paused bool) (TargetList, error) {
	params := map[string]string{"route": route, "scope": scope}
	q := request{method: http.MethodPost, path: targetPath(name) + "/resume", query: queryOf(params)}
	if paused {
		q.path = targetPath(name) + "/pause"
	}
	return fetch[TargetList](ctx, c, q)
}
