package hop

import "encoding/json"

// MaxSpare limits Load.Spare for a backend without a concurrency limit, which may still run out of quota. Each response brings a new
// report, so the number of hops grows quickly while they are served.
const MaxSpare = 16

// Load is what one node can do for the calls of other regions on one route.
type Load struct {
	// Down is set if none of the route's own backends is up.
	Down bool `json:"down,omitzero"`
	// HasKeys is routing.Route.HasKeys. Such a route serves only the calls that may use API keys in their own region.
	HasKeys bool `json:"keys,omitzero"`
	// Standby is set if another node of the region owns the route.
	Standby bool `json:"standby,omitzero"`
	// Spare is the number of calls that can start now without delaying the region's own.
	Spare int `json:"spare,omitzero"`
	// Slots is the number of calls that are in flight or can start now.
	Slots int `json:"slots,omitzero"`
	// Queued is the number of waiting calls minus the free slots. One of them starts each Interval.
	Queued     int   `json:"queued,omitzero"`
	IntervalUS int64 `json:"interval_us,omitzero"`
}

// Ahead returns the number of intervals that a call waits, if the node has got a number of other calls since its report.
func (l Load) Ahead(since int) int { return max(l.Queued+since+1, 0) }

// Loads holds a node's Load for each route. It is the value of redirect.LoadHeader.
type Loads map[string]Load

// String returns the header's value.
func (l Loads) String() string {
	text, _ := json.Marshal(l) // cannot fail for this type
	return string(text)
}

// ParseLoads returns nil if the header is missing or malformed.
func ParseLoads(header string) (l Loads) {
	if err := json.Unmarshal([]byte(header), &l); err != nil {
		return nil
	}
	return l
}
