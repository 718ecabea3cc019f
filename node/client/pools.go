package client

import (
	"context"
	"net/http"
	"net/url"
)

// Registration describes a backend that joins a pool.
type Registration struct {
	MemberID    string  `json:"member_id"`
	Address     string  `json:"address"`      // the URL that receives the pool's jobs
	CapacityRPS float64 `json:"capacity_rps"` // from all nodes together
	// HeartbeatIntervalSeconds is how often the member registers again; 0 means 30. The node evicts a member after three
	// intervals without a heartbeat.
	HeartbeatIntervalSeconds float64 `json:"heartbeat_interval_seconds,omitzero"`
	// MaxConcurrent limits the requests in flight from all nodes together; 0 means no limit.
	MaxConcurrent int `json:"max_concurrent,omitzero"`
}

// Pool is a node's view of a pool.
type Pool struct {
	ID          string       `json:"id"`
	Members     []PoolMember `json:"members"` // sorted by ID; Health may list fewer than MemberCount
	MemberCount int          `json:"member_count"`
	// TotalCapacityRPS is the sum of capacity times reputation over all members.
	TotalCapacityRPS float64 `json:"total_capacity_rps"`
	Backlog          int     `json:"backlog"` // unfinished jobs on the node
	InFlight         int     `json:"in_flight"`
}

// PoolMember is a node's view of a member of a pool.
type PoolMember struct {
	ID          string  `json:"id"`
	Address     string  `json:"address"`
	DeclaredRPS float64 `json:"declared_rps"`
	Reputation  float64 `json:"reputation"` // above 0, and at most 1
	// EffectiveRPS is the declared rate after reputation and the member's own rate limits. It is 0 during a Retry-After.
	EffectiveRPS             float64 `json:"effective_rps"`
	HeartbeatIntervalSeconds float64 `json:"heartbeat_interval_seconds"`
	HeartbeatAgeMS           int64   `json:"heartbeat_age_ms"`
	// Static marks a member of a route's fixed list. It has no declared rate and no heartbeat.
	Static bool `json:"static,omitzero"`
	// Failing is set from a member's outage or repeated failure until its next success.
	Failing  bool `json:"failing,omitzero"`
	InFlight int  `json:"in_flight"`
	// MaxConcurrent is the node's current limit on InFlight, and DeclaredMaxConcurrent the stated one for all nodes. 0 means none.
	MaxConcurrent         int `json:"max_concurrent,omitzero"`
	DeclaredMaxConcurrent int `json:"declared_max_concurrent,omitzero"`
	// Auto explains MaxConcurrent if the node finds the limit itself.
	Auto string `json:"auto,omitzero"`
	// RecentFailures counts the latest requests if three or more in a row got a 5xx or no response, for five minutes.
	RecentFailures int `json:"recent_failures,omitzero"`
}

// PoolsByID holds the pools in a health report.
type PoolsByID map[string]Pool

// RegisterMember adds a member to a pool. The same call is the member's heartbeat, and updates its address, capacity and interval.
func (c *Client) RegisterMember(ctx context.Context, pool string, r Registration) error {
	_, err := c.call(ctx, request{method: http.MethodPost, path: membersPath(pool), body: r}, new(membershipChange))
	return err
}

// RemoveMember removes a member from a pool. The error is not_found if the node does not have the member.
func (c *Client) RemoveMember(ctx context.Context, pool, member string) error {
	_, err := c.call(ctx, request{method: http.MethodDelete, path: membersPath(pool) + "/" + url.PathEscape(member)}, new(membershipChange))
	return err
}

// Pools returns the pools that have members or unfinished jobs, sorted by ID.
func (c *Client) Pools(ctx context.Context) ([]Pool, error) {
	list, err := fetch[poolList](ctx, c, request{method: http.MethodGet, path: "/pools"})
	return list.Pools, err
}

func membersPath(pool string) string { return "/pools/" + url.PathEscape(pool) + "/members" }

type membershipChange struct {
	Status string `json:"status"`
}

func (m *membershipChange) valid() bool { return m.Status == "registered" || m.Status == "removed" }

type poolList struct {
	Pools []Pool `json:"pools"`
}

func (l *poolList) valid() bool { return l.Pools != nil }
