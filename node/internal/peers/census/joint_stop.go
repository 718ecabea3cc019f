package census

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// A node normally sends its final report after its port has closed. If all members stop together, none would get another's, and those
// that do not return would be away for a day. Idle members therefore exchange their reports earlier.

const finalReportPoll = 20 * time.Millisecond

// AllLeaving reports whether the node has other members, and all of them are leaving.
func (t *Table) AllLeaving() bool {
	listed := t.Members.PeerIDs()
	return len(listed) > 0 && !slices.ContainsFunc(listed, func(id string) bool { return !t.member(id).Leaving })
}

// AwaitFinalReports waits briefly for the final reports of the members that have no work left.
func (t *Table) AwaitFinalReports(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	owesReport := func(id string) bool {
		e := t.member(id)
		return e.Jobs == 0 && e.MayHold(Work)
	}
	for slices.ContainsFunc(t.Members.PeerIDs(), owesReport) && ctx.Err() == nil {
		ctxtime.Sleep(ctx, finalReportPoll)
	}
}
