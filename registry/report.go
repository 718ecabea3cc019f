package registry

import "github.com/aquifer-fleet/aquifer/internal/chans"

// Load is how busy a node is. A control plane uses it to choose a node for a new user.
type Load struct {
	// Fullness is the highest use of any limited resource, from 0 to 100.
	Fullness int `json:"fullness"`
	// HTTPUsers is the number of users with unfinished work. HTTPCapacity estimates how many such users the node can carry.
	HTTPUsers    int `json:"http_users"`
	HTTPCapacity int `json:"http_capacity"`
	// WSSessions and WSCapacity are the same for WebSocket sessions.
	WSSessions int `json:"ws_sessions"`
	WSCapacity int `json:"ws_capacity"`
}

// Report is what a ping says about a node besides its port and its state. Empty fields other than Load are omitted.
type Report struct {
	Load
	// NodeID, Region and Version identify the node and its release.
	NodeID  string `json:"node_id,omitempty"`
	Region  string `json:"region,omitempty"`
	Version string `json:"version,omitempty"`
	// ReservedFor is the ID of the only user that the node is meant for.
	ReservedFor string `json:"reserved_for,omitempty"`
	// Role is "http" or "ws" for a node that is meant for only that kind of traffic.
	Role string `json:"role,omitempty"`
	// Pools names the control plane's pools to which the node belongs.
	Pools []string `json:"pools,omitempty"`
	// DrainState is "active", "draining" or "unassigned" for a node in drain mode.
	DrainState string `json:"drain_state,omitempty"`
}

// Refresh sends the next ping now, or as soon as a ping in flight has finished. Refresh does not block.
func (r *Registration) Refresh() { chans.Notify(r.refresh) }
