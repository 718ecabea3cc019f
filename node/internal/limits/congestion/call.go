package congestion

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// lane is the room that a call takes.
type lane uint8

const (
	ordinary lane = iota // a slot of the limit
	short                // the room of short calls
	polling              // none
	lanes
)

// Call is one plain call. The caller sets URL and Computes, and calls Describe before Admits and Start.
type Call struct {
	URL kinds.URL

	Kind uint32
	// Cost is the expected duration. Usual and Longest are the mean and the longest duration of the kind's calls that had the least
	// company, or 0 if none has succeeded.
	Cost, Usual, Longest time.Duration
	// Computes is set if the call is known to make the backend work, as a clone does. A server that starts a process for each such call
	// answers pings promptly until it runs out of memory.
	Computes bool

	// ExpectedWork is what the call is likely to cost the backend. Describe and Start set it.
	ExpectedWork time.Duration
	// Result is set when the call is done.
	Result Result
	Reader Reader

	kind  *kindState
	lane  lane
	index int // in Plain.running
	sent  time.Time
	late  bool
	// reading is set while the response waits for its reader. The call then counts in no lane.
	reading bool
	gone    bool // the Plain has seen abandoned

	exempt, abandoned atomic.Bool
	// At the start: the ordinary calls in flight, those of its kind, and all but polls.
	company, kin, total int
	shortWork           time.Duration // Plain.shortWork at the start
	ends, kinEnds       int           // Plain.ends and kindState.ends at the start
	halfAhead           int           // kindState.allEnds once half of the earlier calls in flight have ended
}

// Result is what a backend's limit has learned about a call.
type Result struct {
	kinds.Measurement
	// Work is the part of the duration that the call is thought to have cost the backend.
	Work time.Duration
	// MayBePoll is set if the client has left a call that looks like a long poll. Its Work counts, because it may be a slow page.
	MayBePoll bool
}

// Describe sets what a backend's table knows about the call.
func (c *Call) Describe(t *kinds.Table) {
	k := t.Of(&c.URL)
	c.Kind, c.Cost = k.ID, k.Expected()
	c.Usual, c.Longest = k.Usual()
	c.ExpectedWork = c.size()
}

// size returns the expected duration without a wait in the backend.
func (c *Call) size() time.Duration { return min(c.Cost, cmp.Or(c.Usual, c.Cost)) }

// took returns the time since the start, without the waits for the reader.
func (c *Call) took(now time.Time) time.Duration {
	return max(now.Sub(c.sent)-time.Duration(c.Reader.waited.Load()), 1)
}

// Exempt reports whether a call in flight needs no slot, as a long poll or because it waits for its reader. It needs no lock.
func (c *Call) Exempt() bool { return c.exempt.Load() }

// Outcome is how a call has ended.
type Outcome uint8

// The outcomes.
const (
	Unknown     Outcome = iota // it says nothing about the backend
	Served                     // the backend has done the work
	Abandoned                  // the backend has got the client's hang-up
	Failed                     // a 5xx
	RateLimited                // a 429
	Broke                      // no application has responded
)

// Teach adds the duration of a call to a table. That of an abandoned call is only a lower bound. It returns the result of Table.Learn.
func (c *Call) Teach(t *kinds.Table, o Outcome) (split *kinds.Kind) {
	m := c.Result.Measurement
	if o == Abandoned && m.Took > t.Of(&c.URL).Cost() {
		m.Waited = true
	} else if o != Served {
		return nil
	}
	return t.Learn(&c.URL, m)
}

// Reader records the waits of a response for its client, during which it is no load on the backend. It is safe for concurrent use, and
// a nil Reader records nothing.
type Reader struct {
	waiting atomic.Bool
	waited  atomic.Int64
}

// Record sets whether the response waits now, and for how long it has waited in all.
func (r *Reader) Record(waiting bool, waited time.Duration) {
	if r != nil {
		r.waited.Store(int64(waited))
		r.waiting.Store(waiting)
	}
}

// Abandon records that the client of a call in flight has left. It needs no lock.
func (c *Call) Abandon() { c.abandoned.Store(true) }
