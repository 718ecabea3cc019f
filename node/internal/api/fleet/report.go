package fleet

import "github.com/aquifer-fleet/aquifer/redirect"

// Report is the body of GET /fleet.
type Report struct {
	Self    string   `json:"self"`    // the region of the node that responds
	Regions []Region `json:"regions"` // by name, including Self
}

// Region is the state of one region.
type Region struct {
	Name  string         `json:"name"`
	State redirect.State `json:"state"`
	// Nodes is empty if the region has not reported. Error then says why, unless the region is asleep.
	Nodes []Node `json:"nodes"`
	Error string `json:"error,omitempty"`
}

// Node is a member of a region's cluster.
type Node struct {
	ID    string `json:"id"`
	State string `json:"state"` // live, draining or down
	// Load is nil if the node has not reported. Error then says why.
	Load  *Load  `json:"load,omitempty"`
	Error string `json:"error,omitempty"`
}

// Load is what a node reports about itself. Times are Unix ms on that node's clock.
type Load struct {
	Time       int64 `json:"time"`
	StartedAt  int64 `json:"started_at"` // when the counters were zero
	Accepted   int64 `json:"accepted"`   // jobs and calls, including those from other regions
	Backlog    int   `json:"backlog"`
	WebSockets int   `json:"websockets"` // sessions with a connection to their backend
	// Routes lists the routes that have backends in the node's region.
	Routes []Route `json:"routes"`
	Peers  []Peer  `json:"peers"`
}

// Route counts the local backends of a route.
type Route struct {
	Name     string `json:"name"`
	Backends int    `json:"backends"`
	Healthy  int    `json:"healthy"`
}

// Peer is a node's view of another region.
type Peer struct {
	Region    string         `json:"region"`
	State     redirect.State `json:"state"`
	Nodes     int            `json:"nodes"` // as discovered, live or not
	LatencyMS float64        `json:"latency_ms"`
	Sent      int64          `json:"sent"` // calls of routes and /proxy requests that the region has taken
}
