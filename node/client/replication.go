package client

import (
	"context"
	"net/http"
	"net/url"
)

// Replication is the state of the copies that a node keeps on another member or in Valkey.
type Replication struct {
	// State is ok while new jobs get a copy. Otherwise it is unavailable, no_holder, full, replicas_behind, evicting, unverified or superseded.
	State     string `json:"state"`
	Encrypted bool   `json:"encrypted"`
	// JobsWithoutCopy counts the unfinished jobs and pending webhooks that exist only on the node's disk.
	JobsWithoutCopy int `json:"jobs_without_copy"`
	// JobsToAdopt counts the copies that the node has yet to restore, and UnreadableCopies those that it cannot decrypt or decode.
	JobsToAdopt      int `json:"jobs_to_adopt"`
	UnreadableCopies int `json:"unreadable_copies"`
	// Holder is the member that has the node's copies, and Wards lists those whose copies the node has. Fenced means
	// that the node holds back its copied jobs. All are zero with Valkey.
	Holder string   `json:"holder,omitzero"`
	Wards  []string `json:"wards,omitzero"`
	Fenced bool     `json:"fenced,omitzero"`
}

// Takeover is the result of Client.TakeOver.
type Takeover struct {
	Node string `json:"node"`
	Jobs int    `json:"jobs"` // unfinished jobs and pending webhooks that were moved
	// Move is set for a node of another region.
	Move *RegionMove `json:"move,omitempty"`
}

func (t *Takeover) valid() bool { return t.Node != "" }

// TakeOver moves the jobs of a dead node to the other nodes, without waiting for its lease to lapse. The error is of kind
// fault.Conflict if that node is running, and of kind fault.NotFound if it has no copies or replication is off.
func (c *Client) TakeOver(ctx context.Context, node string) (Takeover, error) {
	return fetch[Takeover](ctx, c, request{method: http.MethodPost, path: "/cluster/takeover/" + url.PathEscape(node)})
}
