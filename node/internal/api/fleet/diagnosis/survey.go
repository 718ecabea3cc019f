package diagnosis

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// Survey is what one node has collected from the fleet.
type Survey struct {
	Now  time.Time
	Self Node
	// Scope selects the nodes whose outages and conditions count. The default is all.
	Scope fanout.Scope
	// NamesClients is set if the reader may see users and their kinds of request.
	NamesClients bool
	// Nodes holds the nodes that have responded, including Self, and Absent the other known ones. Both are ordered by ID.
	Nodes  []Node
	Absent []Absent
	// Failures holds the addresses in Self's list of regions that have not responded.
	Failures []Failure
}

// Checks is what a node reports about itself.
type Checks struct {
	fleetwire.Findings // of its features

	Version  string `json:"version"`
	Region   string `json:"region"`
	Jobs     int    `json:"jobs"`
	Drained  bool   `json:"drained"` // its region is
	NotReady string `json:"not_ready"`
	// Tokens says whether it requires tokens. It is nil in a report that lacks the field.
	Tokens *bool `json:"tokens,omitzero"`
	// StoreFull means that its store has reached its size limit.
	StoreFull  bool        `json:"store_full,omitzero"`
	Conditions []Condition `json:"conditions,omitempty"`
	// DownHosts has an element for each target and each receiver that is down.
	DownHosts []fleetwire.DownHost `json:"down_hosts,omitempty"`
	// DownRoutes names the routes of which no backend works, unless they are paused.
	DownRoutes []string `json:"down_routes,omitempty"`
	// Routes has the result of traffic.Brief. v0.13.0 sends none.
	Routes   []trafficwire.Route `json:"routes,omitempty"`
	Copies   *fleetwire.Copies   `json:"copies,omitzero"`
	HeldJobs int                 `json:"held_jobs,omitzero"`
	// Valkey maps the address of each Valkey that the node uses to its error, or to "".
	Valkey map[string]string `json:"valkey"`
	// FleetName is the name under which its keys in Valkey stand. v0.13.0 uses none.
	FleetName string `json:"fleet_name,omitempty"`
	// CutOff lists the addresses to which only its peers can connect.
	CutOff []string `json:"cut_off"`

	// These list members of its cluster: the present ones, the crashed ones, and those with other files.
	Members   []string `json:"members"`
	Vanished  []string `json:"vanished"`
	Differing []string `json:"differing"`
	// Digests maps a part of the configuration to its digests. Two nodes agree if they have one in common.
	Digests map[string][]string `json:"digests"`

	// Setting names the variable that lists the node's regions.
	Setting        string         `json:"setting"`
	DiscoveryError string         `json:"discovery_error"`
	Census         []census.Entry `json:"census"`
}

// Node is a node that has responded.
type Node struct {
	Checks
	ID       string
	Draining bool
	// ListedAs is the region under which Self has found it, or empty if Self knows it only as a member.
	ListedAs string
	// Sees holds the other regions that it lists.
	Sees map[string]redirect.State
}

// Absent is a node that has not responded. If the census lacks it, its Entry has only an ID and a region.
type Absent struct {
	census.Entry
	// Listed means that its cluster counts it as a member. Rejection is set if it has rejected a peer's signature.
	Listed    bool
	Rejection string
	// Copies counts its jobs that wait in Valkey. TakenOver means that other nodes have taken all that did.
	Copies    int
	TakenOver bool
}

// Failure is a listed address that has not responded with a report.
type Failure struct {
	Region, URL, Error string
	Rejected           bool // it has rejected Self's signature
}
