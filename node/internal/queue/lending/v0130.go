package lending

import (
	"math"
	"time"
)

// A node of v0.13.0 keeps a slot even if there are fewer slots than nodes, and gives no turns. A node that shares a
// limit with one therefore does the same.

// ofV0130 reports whether a response with grants is that of v0.13.0, which does not say how many slots it owns.
func (r response) ofV0130() bool { return r.Owned == nil }

// sawV0130 records a lender of v0.13.0. It returns a number of slots that covers any lease.
func (a *account) sawV0130(now time.Time) (owned int) {
	a.v0130Until = now.Add(linger)
	return math.MaxInt
}
