package client

import (
	"context"
	"net/http"
)

// Regions is a node's view of the other regions.
type Regions struct {
	Self     string   `json:"self"`
	Provider string   `json:"provider"`
	Regions  []Region `json:"regions"` // live ones first, nearest first
	// ClosedGates lists the targets whose requests are not redirected at present.
	ClosedGates    []ClosedGate `json:"closed_gates,omitzero"`
	DiscoveryError string       `json:"discovery_error,omitzero"`
}

func (r *Regions) valid() bool { return r.Self != "" }

// Region is another region.
type Region struct {
	Name      string `json:"name"`
	State     string `json:"state"` // live, down or asleep
	Nodes     int    `json:"nodes"`
	LiveNodes int    `json:"live_nodes"`
	URL       string `json:"url,omitzero"` // of the node that receives redirected requests
	// LatencyMS is the moving average of the round trip, and AgeMS the time since its last sample.
	LatencyMS float64 `json:"latency_ms"`
	AgeMS     int64   `json:"age_ms"`
	Error     string  `json:"error,omitzero"` // why the region is down
}

// ClosedGate is a target that no region could serve recently.
type ClosedGate struct {
	Target string `json:"target"`
	Until  int64  `json:"until"` // Unix ms
}

// Regions returns the node's view of the other regions. A node without regions responds with not_found.
func (c *Client) Regions(ctx context.Context) (Regions, error) {
	return fetch[Regions](ctx, c, request{method: http.MethodGet, path: "/regions"})
}
