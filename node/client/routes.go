package client

import (
	"context"
	"net/http"
)

// Route is the state of a named route.
type Route struct {
	Name   string     `json:"name"`
	URL    string     `json:"url"` // empty if the route has a pool
	PoolID string     `json:"pool_id,omitzero"`
	Keys   []RouteKey `json:"keys"`
	// Listen is the configured address of the route's own port, if it has one.
	Listen string `json:"listen,omitzero"`
	// OwnerID is the cluster member that schedules and counts all calls of a route with a pool or max_concurrent: auto.
	OwnerID string `json:"owner_id,omitzero"`
	// Down is set if no backend works, and Paused if an operator has paused the whole route.
	Down   bool `json:"down,omitzero"`
	Paused bool `json:"paused,omitzero"`
	// InFlight counts all requests in flight to the route's target, also those of jobs and batches. It is 0 in the view of one user.
	InFlight int `json:"in_flight,omitzero"`
	// Backends lists the members of the route's pool, sorted by name.
	Backends []RouteBackend `json:"backends,omitempty"`
	// PromptCache is that of the server of a route with a URL and max_concurrent: auto.
	PromptCache *PromptCache `json:"prompt_cache,omitzero"`
}

// RouteBackend is a node's view of one backend of a route.
type RouteBackend struct {
	Name string `json:"name"`
	URL  string `json:"url,omitzero"` // empty in the view of one user
	// Region is set in place of URL if the backend is the same route in another region.
	Region string `json:"region,omitzero"`
	// Health is healthy, or the reason why the backend is unhealthy: overloaded, down, hung, failing, slow, bad_key, no_credit or refusing.
	// It is unknown until the backend has responded to this node or failed. Such a backend takes calls.
	Health       string   `json:"health"`
	Paused       bool     `json:"paused,omitzero"` // Load.InFlight then counts the calls of all nodes
	Models       []string `json:"models"`          // empty if the node does not know them
	SpillAfterMS int64    `json:"spill_after_ms,omitzero"`
	// Quotas holds the limits that the backend has reported for the API keys and models in Route.Keys.
	Quotas []BackendQuota `json:"quotas"`
	Load   *BackendLoad   `json:"load,omitzero"` // nil in the view of one user
	// RecentFailures is as in PoolMember, and 0 in the view of one user.
	RecentFailures int `json:"recent_failures,omitzero"`

	PromptCache *PromptCache `json:"prompt_cache,omitzero"`
}

// PromptCache counts the prompts that a node has sent to a backend. It is nil without a hit rate, and in the view of one user.
type PromptCache struct {
	HitRate      float64 `json:"hit_rate"` // CachedTokens as a fraction of PromptTokens, from 0 to 1
	PromptTokens int64   `json:"prompt_tokens"`
	CachedTokens int64   `json:"cached_tokens"`
	// Estimated is set if the backend does not report its cached tokens, so that the node estimates them.
	Estimated bool `json:"estimated"`
	// SizeTokens is the size of the cache for the model that was used last, or 0 if it is not known.
	SizeTokens int `json:"size_tokens,omitzero"`
	// SizeUnused says why the node does not schedule by the size that the backend reports. It is usually empty.
	SizeUnused string `json:"size_unused,omitzero"`
}

// BackendQuota is a rate limit that a backend reports for an API key and model.
type BackendQuota struct {
	Key   string `json:"key"` // RouteKey.Key, or "" if the backend has its own API key
	Model string `json:"model"`
	Quota
}

// BackendLoad counts the calls of all users at one backend.
type BackendLoad struct {
	InFlight      int `json:"in_flight"`
	MaxConcurrent int `json:"max_concurrent,omitzero"` // the current limit on InFlight, or 0 for none
	// TotalConcurrent is the backend's fixed limit for all nodes together, or 0.
	TotalConcurrent int `json:"total_concurrent,omitzero"`
	// Calls counts the responses with a status below 400. Share is their fraction of those of all backends, from 0 to 1.
	Calls int64   `json:"calls"`
	Share float64 `json:"share"`
}

// RouteKey counts a route's calls with one API key and model.
type RouteKey struct {
	Key      string `json:"key"`   // a short hash of the API key, or "" for calls without one
	Model    string `json:"model"` // a path, such as /search, for calls that name no model
	Waiting  int    `json:"waiting"`
	InFlight int    `json:"in_flight"`
	// OpenSockets counts the WebSockets that are open. Their handshakes count as calls.
	OpenSockets int `json:"open_sockets"`
	// Calls counts the requests whose wait is over. Failed counts those that got an error or a status of 400 or more.
	Calls  int64 `json:"calls"`
	Failed int64 `json:"failed"`
	// Throttled counts the 429s and similar rejections that did not reach a client.
	Throttled int64 `json:"throttled"`
	// The tokens of a call are added when it is no longer in flight.
	InputTokens  int64 `json:"input_tokens"`
	OutputTokens int64 `json:"output_tokens"`
	// CacheReadTokens is the cached input that Anthropic and Bedrock report apart from InputTokens.
	CacheReadTokens int64 `json:"cache_read_tokens"`
	// WithoutUsage counts the responses with status 200 that reported no usage.
	WithoutUsage int64 `json:"without_usage"`
	// A call waits from its arrival to the start of its last attempt.
	WaitTotalMS int64 `json:"wait_total_ms"`
	WaitP50MS   int64 `json:"wait_p50_ms"`
	WaitP90MS   int64 `json:"wait_p90_ms"`
	WaitP99MS   int64 `json:"wait_p99_ms"`
	// DrainMS is the time until the last waiting call of any user starts. It is a lower bound while Bottleneck.RPS is 0.
	DrainMS    int64      `json:"drain_ms"`
	Bottleneck Bottleneck `json:"bottleneck,omitzero"` // zero unless calls wait
	Quotas     []Quota    `json:"quotas"`
}

// Bottleneck is the limit that delays the waiting calls the longest.
type Bottleneck struct {
	// Limit is paused, rps, max_concurrent, cost_per_minute, quota, slowdown, start_rps, backoff or prompt_cache.
	Limit string  `json:"limit"`
	RPS   float64 `json:"rps,omitzero"`   // the rate that the limit allows, or 0 if that is not known yet
	Quota Quota   `json:"quota,omitzero"` // set if Limit is quota
	// WaitReason is set if the calls wait for something that Limit does not name. RPS does not apply then.
	WaitReason string `json:"wait_reason,omitzero"`
}

// Quota is a rate limit that a target reports for an API key and model.
type Quota struct {
	Name      string  `json:"name"`   // requests, tokens, input_tokens or output_tokens
	Source    string  `json:"source"` // the response header or its policy
	Limit     float64 `json:"limit"`
	Remaining float64 `json:"remaining"`
	ResetAt   int64   `json:"reset_at"` // Unix ms
}

type routeList struct {
	Routes []Route `json:"routes"`
}

func (l *routeList) valid() bool { return l.Routes != nil }

// Routes returns the node's named routes with the calls of one user. An empty userID selects the user of a user token. With
// any other token it selects all users, which needs an admin token.
func (c *Client) Routes(ctx context.Context, userID string) ([]Route, error) {
	q := request{method: http.MethodGet, path: "/routes", query: queryOf(map[string]string{"user_id": userID})}
	list, err := fetch[routeList](ctx, c, q)
	return list.Routes, err
}
