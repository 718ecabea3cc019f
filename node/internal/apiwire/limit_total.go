package apiwire

// The values of LimitTotal.Origin.
const (
	OriginDefault    = "default"
	OriginJobDefault = "job_default" // the default that plain jobs keep at the host of a route
	OriginFile       = "file"
	OriginOverride   = "override"
	OriginBackends   = "backends" // the sum of the limits of a pool's members
	OriginHeader     = "header"
	OriginLearned    = "learned"
)

// LimitRule is a limit, with its origin and the nodes that it covers. It is the same on all of those nodes.
type LimitRule struct {
	Name   string  `json:"name"` // rps or max_concurrent
	Total  float64 `json:"total"`
	Origin string  `json:"origin"`
	Source string  `json:"source,omitzero"` // the header, or what has learned the limit
	// Scope is node, region or fleet: the nodes that have Total together. Of names the region, or the node unless each
	// node has the limit.
	Scope   string `json:"scope"`
	Of      string `json:"of,omitzero"`
	Regions int    `json:"regions,omitzero"` // how many divide a total of the fleet
}

// LimitTotal is a limit with its present division.
type LimitTotal struct {
	LimitRule
	Turns  bool         `json:"turns,omitzero"` // there are fewer slots than nodes, so no node has a lasting share
	Shares []LimitShare `json:"shares"`
	// Summary and Division say the same in words.
	Summary  string   `json:"summary"`
	Division []string `json:"division,omitempty"`
}

// LimitShare is what one node holds of a limit, after lending and borrowing.
type LimitShare struct {
	Node   string  `json:"node,omitzero"`
	Region string  `json:"region,omitzero"`
	Holds  float64 `json:"holds"`
	// RegionNodes is how many nodes of the region divide the limit.
	RegionNodes int `json:"region_nodes,omitzero"`
}
