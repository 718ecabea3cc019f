// Package tour decides which region a redirected request tries next. It has no clock and does no I/O.
//
// A tour has two phases. In the direct phase each region is asked for a direct attempt only. In the commit phase the
// regions that declined are asked to queue the job. When a region may have the job, the tour is pinned: it asks that
// region once more and no other.
package tour

// Phase is what a hop asks of a region.
type Phase string

// The phases.
const (
	Direct Phase = "direct" // make a direct attempt, and keep nothing if it fails
	Commit Phase = "commit" // take the job, and queue it if necessary
)

// Hop is one request to another region.
type Hop struct {
	Region string
	Phase  Phase
}

// Outcome is how a hop ended.
type Outcome string

// The outcomes.
const (
	Accepted    Outcome = "accepted"    // the region has the job, and its response is for the client
	Declined    Outcome = "declined"    // the region responded and does not have the job
	Unreachable Outcome = "unreachable" // the request was not sent, or the node takes no work
	Silent      Outcome = "silent"      // the request was sent and no response came
	Claimed     Outcome = "claimed"     // the region responded with an error, but may have the key or have executed the request
)

// Result is how a tour ended.
type Result string

// The results.
const (
	Served    Result = "served"    // a region accepted the job
	Exhausted Result = "exhausted" // no region has the job
	Unknown   Result = "unknown"   // the region of the last hop may have the job
)

// Tour is the state of one redirected request. It is not safe for concurrent use.
type Tour struct {
	hops       []Hop // still to be made, the next one first
	idempotent bool
	pinned     bool
	result     Result
}

// New returns a tour of at most maxRegions of the given regions, in their order. An idempotent request may move on from a
// region that stayed silent in the direct phase.
func New(regions []string, maxRegions int, idempotent bool) *Tour {
	t := &Tour{idempotent: idempotent, result: Exhausted}
	for _, region := range regions[:min(len(regions), maxRegions)] {
		t.hops = append(t.hops, Hop{region, Direct})
	}
	return t
}

// MaxHops is the largest number of hops in a tour of maxRegions regions.
func MaxHops(maxRegions int) int { return 2*maxRegions + 1 }

// Next returns the next hop. It returns false when the tour has ended.
func (t *Tour) Next() (Hop, bool) {
	if len(t.hops) == 0 {
		return Hop{}, false
	}
	return t.hops[0], true
}

// HasAlternative reports whether another region follows the hop that Next returned.
func (t *Tour) HasAlternative() bool { return len(t.hops) > 1 }

// Record takes the outcome of the hop that Next returned.
func (t *Tour) Record(o Outcome) {
	hop := t.hops[0]
	t.hops = t.hops[1:]
	switch {
	case o == Accepted:
		t.hops, t.result = nil, Served
	case t.pinned: // A later rejection does not prove that the earlier hop had no effect.
	case o == Claimed, o == Silent && (hop.Phase == Commit || !t.idempotent):
		t.hops, t.pinned, t.result = []Hop{{hop.Region, Commit}}, true, Unknown
	case o == Declined && hop.Phase == Direct:
		t.hops = append(t.hops, Hop{hop.Region, Commit})
	}
}

// Result returns how the tour ended.
func (t *Tour) Result() Result { return t.result }
