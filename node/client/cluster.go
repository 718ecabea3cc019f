package client

import (
	"context"
	"net/http"
	"net/url"
)

// Cluster is a node's view of its cluster. It marshals to the same JSON that the node sent.
type Cluster struct {
	Self    Member   `json:"self"`
	Members int      `json:"members"`
	Nodes   []Member `json:"nodes"` // sorted by ID; includes Self
	// Algorithm is how tenant owners are chosen. Provider is how nodes discover each other.
	Algorithm string `json:"algorithm"`
	Provider  string `json:"provider"`
	State     string `json:"state"` // of Self
	// ActiveUsers and UserCapacity are those of Self.
	ActiveUsers  int    `json:"active_users"`
	UserCapacity int    `json:"user_capacity"`
	Unsettled    string `json:"unsettled,omitzero"` // why the node has no cluster view yet, or why its peers reject it
	// StaleSince is when the node stopped getting membership updates, in Unix ms. It is 0 while the view is current.
	StaleSince int64 `json:"stale_since,omitzero"`
	// PruneTTLSeconds is how long the node skips an unreachable member. PrunedIDs lists the members that it skips now.
	PruneTTLSeconds      int      `json:"prune_ttl_seconds"`
	PrunedMembers        int      `json:"pruned_members"`
	PrunedIDs            []string `json:"pruned_ids,omitzero"`
	CoordinationFailures int64    `json:"coordination_failures"`
	// DifferingIDs lists the members whose routes, limits, API keys or tokens differ from those of Self.
	DifferingIDs []string `json:"differing_ids,omitzero"`
}

// Member is the last known state of a node in a cluster.
type Member struct {
	ID           string `json:"id"`
	Address      string `json:"address,omitzero"`
	Region       string `json:"region,omitzero"`
	State        string `json:"state,omitzero"` // active, draining or offline
	UserCapacity int    `json:"user_capacity,omitzero"`
	ActiveUsers  int    `json:"active_users,omitzero"`
	Version      string `json:"version,omitzero"`
}

// Owner is the node that owns a tenant.
type Owner struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Local   bool   `json:"local"` // the owner is the node that served this request
}

func (o *Owner) valid() bool { return o.ID != "" }

// Owner returns a tenant's current owner. If the node is not in a cluster, the error is of kind fault.NotFound.
func (c *Client) Owner(ctx context.Context, userID string) (Owner, error) {
	return fetch[Owner](ctx, c, request{method: http.MethodGet, path: "/cluster/owner", query: url.Values{"user_id": {userID}}})
}

// ForgottenNode is the result of Client.ForgetNode.
type ForgottenNode struct {
	Node string `json:"node"`
	// Jobs counts the unfinished jobs and pending webhooks that were given up, as of ReportedAt.
	Jobs int `json:"jobs"`
	// Transcripts counts the WebSocket transcripts that were given up.
	Transcripts int `json:"transcripts,omitempty"`
	// Returned means that the node is back with another disk. Only the loss of the former one was accepted.
	Returned bool `json:"returned,omitempty"`
	// ReportedAt is the time of the node's last report in Unix ms, or 0 if there is none.
	ReportedAt int64 `json:"reported_at"`
}

func (f *ForgottenNode) valid() bool { return f.Node != "" }

// ForgetNode gives up what an absent node holds, so that lookups, filters and drains stop waiting for it. For a node
// that has returned with another disk, it accepts the loss of the former one. If there is no such loss, the error is of
// kind fault.Conflict while the node is running or its jobs have copies. It is of kind fault.NotFound for an unknown
// node.
func (c *Client) ForgetNode(ctx context.Context, node string) (ForgottenNode, error) {
	return fetch[ForgottenNode](ctx, c, request{method: http.MethodPost, path: "/cluster/forget/" + url.PathEscape(node)})
}
