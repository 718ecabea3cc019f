// Package apiwire defines what the API shows of targets, pools and peers, and one path that peers share.
package apiwire

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// Owner is the node that owns a tenant.
type Owner struct {
	ID      string `json:"id"`
	Address string `json:"address"` // base URL
	Local   bool   `json:"local"`   // the owner is the node that served this request
}

// Registration is the body of POST /pools/{pool}/members.
type Registration struct {
	MemberID                 string  `json:"member_id"`
	Address                  string  `json:"address"` // the URL that receives the pool's jobs
	CapacityRPS              float64 `json:"capacity_rps"`
	HeartbeatIntervalSeconds float64 `json:"heartbeat_interval_seconds"`
	MaxConcurrent            int     `json:"max_concurrent,omitzero"` // from all nodes together; 0 means no limit
}

// Pool is this node's view of a pool.
type Pool struct {
	ID          string       `json:"id"`
	Members     []PoolMember `json:"members"` // sorted by ID; GET /health may list fewer than MemberCount
	MemberCount int          `json:"member_count"`
	// TotalCapacityRPS is the sum of capacity times reputation over all members.
	TotalCapacityRPS float64 `json:"total_capacity_rps"`
	Backlog          int     `json:"backlog"` // unfinished jobs on this node
	InFlight         int     `json:"in_flight"`
	Region           string  `json:"region,omitzero"` // set with a scope
}

// PoolMember is this node's view of a member of a pool.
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
	// RecentFailures counts the latest requests if they all got a 5xx or no response, and there are several.
	RecentFailures int `json:"recent_failures,omitzero"`
}

// PoolList is the body of GET /pools.
type PoolList struct {
	Pools []Pool `json:"pools"`
}

// PoolsByID is the pools entry of GET /health.
type PoolsByID map[string]Pool

// Standing is a job's queue position and the reason why the job waits.
type Standing struct {
	Position int           // 1 is next in its queue
	ETA      time.Duration // estimated time until dispatch
	For      string        // the reason, shown as waiting.for; see docs/guides/results.md
	Since    time.Time     // zero if not known
	Held     hold.Period   // zero unless the target is down
}

// Replication is the state of the copies that a node keeps in Valkey.
type Replication struct {
	// State is ok while new jobs get a copy. Otherwise it is unavailable, no_holder, full, replicas_behind, evicting, unverified or superseded.
	State     string `json:"state"`
	Encrypted bool   `json:"encrypted"`
	// JobsWithoutCopy counts the unfinished jobs and pending webhooks that exist only on this node's disk.
	JobsWithoutCopy int `json:"jobs_without_copy"`
	// JobsToAdopt counts the copies that the node has yet to restore, and UnreadableCopies those that it cannot decrypt or decode.
	JobsToAdopt      int `json:"jobs_to_adopt"`
	UnreadableCopies int `json:"unreadable_copies"`
	// Holder is the member that has this node's copies, and Wards lists those whose copies this node has. Fenced means
	// that the node holds back its copied jobs. All are absent with Valkey.
	Holder string   `json:"holder,omitzero"`
	Wards  []string `json:"wards,omitzero"`
	Fenced bool     `json:"fenced,omitzero"`
}

// Bottleneck is the limit that delays the waiting jobs the longest.
type Bottleneck struct {
	Limit string  `json:"limit"`           // a value of pace.Bottleneck.Limit
	RPS   float64 `json:"rps,omitzero"`    // the rate that the limit allows; absent if that is not known yet
	Quota *Quota  `json:"quota,omitempty"` // set if Limit is quota
	// WaitReason is set if the jobs wait for something that Limit does not name.
	WaitReason string `json:"wait_reason,omitempty"`
}

// Quota is a rate limit that a target reports for an API key and model.
type Quota struct {
	Name      string  `json:"name"`   // requests, tokens, input_tokens or output_tokens
	Source    string  `json:"source"` // the response header or its policy
	Limit     float64 `json:"limit"`
	Remaining float64 `json:"remaining"`
	ResetAt   int64   `json:"reset_at"` // Unix ms
}

// BottleneckOf returns the JSON form of b, or nil if no job waits.
func BottleneckOf(b pace.Bottleneck) *Bottleneck {
	if b.Limit == "" {
		return nil
	}
	v := &Bottleneck{Limit: b.Limit, RPS: b.RPS, WaitReason: b.Reason.String()}
	if b.Limit == waitreason.LimitQuota {
		v.Quota = new(QuotaOf(b.Quota))
	}
	return v
}

// QuotaOf returns the view of a quota.
func QuotaOf(q pace.QuotaView) Quota {
	return Quota{Name: q.Unit, Source: q.Source, Limit: q.Limit, Remaining: q.Remaining, ResetAt: q.ResetAt.UnixMilli()}
}

// Target is the current state of a target. Times are Unix ms.
type Target struct {
	Target        string      `json:"target,omitempty"` // scheme://host[:port]; absent for a host that only has an override
	Host          string      `json:"host"`
	State         string      `json:"state"` // running or paused
	RPS           Limit       `json:"rps"`
	MaxConcurrent Limit       `json:"max_concurrent"`
	Shared        *Shared     `json:"shared,omitempty"`      // the totals; nil if the configured limits are per node
	CostBudget    *CostBudget `json:"cost_budget,omitempty"` // nil if the target has no cost_per_minute
	LearnLimits   bool        `json:"learn_limits,omitempty"`
	DelayedKeys   int         `json:"delayed_keys,omitempty"`  // API keys whose learned limits or starting pace delay a job
	SlowStart     bool        `json:"slow_start"`              // whether the rate ramps up at the next cold start
	AccountQueue  string      `json:"account_queue,omitempty"` // enabled or disabled, if the target has set it by header
	MaxBacklog    *int        `json:"max_backlog,omitempty"`   // requested by the target; 0 means no limit
	Breaker       Breaker     `json:"breaker"`
	Ordered       *Ordered    `json:"ordered,omitempty"`    // the operator's override
	Bottleneck    *Bottleneck `json:"bottleneck,omitempty"` // nil unless jobs wait
	DrainMS       int64       `json:"drain_ms,omitzero"`    // until the last waiting job starts; a lower bound without Bottleneck.RPS
	Backlog       int         `json:"backlog"`              // unfinished jobs
	InFlight      int         `json:"in_flight"`
	ActiveQueues  int         `json:"active_queues"`    // tenant queues with unfinished jobs
	Queues        []QueueView `json:"queues,omitempty"` // the tenant queues with the largest backlogs

	// The settings for jobs in the target's entry.
	MaxRetries             *int `json:"max_retries,omitempty"` // nil for the default
	Require2xx             bool `json:"require_2xx,omitempty"`
	MaxConcurrentPerTenant int  `json:"max_concurrent_per_tenant,omitempty"`
}

// Limit is a target's rate or concurrency limit, and its source.
type Limit struct {
	Effective  float64  `json:"effective"`
	Configured float64  `json:"configured"`        // from the override or the file; this node's share of a cluster-wide limit
	Source     string   `json:"source"`            // configured, slow start, auto, or the header
	Learned    *float64 `json:"learned,omitempty"` // from the target's response header; nil if none was sent
	Since      int64    `json:"since,omitempty"`   // when the header was last received
	Stale      bool     `json:"stale,omitempty"`   // the header is so old that the limit is rising again
	Reason     string   `json:"reason,omitempty"`  // the measurement behind max_concurrent: auto
	Default    bool     `json:"default,omitempty"` // the limit has its built-in value and no override
	// Total is set with a scope if nodes divide the limit. It is the sum of the totals that cover the scope.
	Total float64 `json:"total,omitzero"`
}

// CostBudget is the state of a target's cost_per_minute.
type CostBudget struct {
	PerMinute float64 `json:"per_minute"`           // this node's share of a cluster-wide budget
	WaitUntil int64   `json:"wait_until,omitempty"` // when the budget allows the next job; absent if a job may start now
}

// Shared holds a target's totals from the configuration file. A limit that applies to each node is 0.
type Shared struct {
	Nodes         int     `json:"nodes"`             // nodes that share the limits equally; 0 if not known yet
	Regions       int     `json:"regions,omitempty"` // regions with an equal part, if there are several
	RPS           float64 `json:"rps"`
	MaxConcurrent int     `json:"max_concurrent"`
}

// Breaker is the state of a target's circuit breaker. An open breaker does not hold back queued jobs.
type Breaker struct {
	State  string `json:"state"`            // closed or open
	Kind   string `json:"kind,omitempty"`   // queue or reroute; this and the fields below are set only while open
	Reason string `json:"reason,omitempty"` // why the breaker was last opened or kept open
	Since  int64  `json:"since,omitempty"`
	Until  int64  `json:"until,omitempty"`
}

// Ordered is an operator's override of a target.
type Ordered struct {
	Paused        bool    `json:"paused,omitempty"`
	RPS           float64 `json:"rps,omitempty"`
	MaxConcurrent int     `json:"max_concurrent,omitempty"`
	Until         int64   `json:"until,omitempty"` // when the limits expire; absent if they never do
	At            int64   `json:"at"`
	Scope         string  `json:"scope,omitempty"` // as in store.Override
}

// QueueView is the state of one tenant queue, or of the queue that tenants share.
type QueueView struct {
	Tenant     string  `json:"tenant"` // hash of the user and the API key, or "shared" for the shared queue
	Backlog    int     `json:"backlog"`
	RPS        float64 `json:"rps,omitempty"`         // the reduced rate after the tenant's own failures
	CoolsUntil int64   `json:"cools_until,omitempty"` // end of the cooldown that the target requested
}
