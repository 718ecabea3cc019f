package answers

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxReferrals bounds each of the two generations of referrals, to about 5 MB.
const maxReferrals = 1 << 16

// referrals holds the IDs of the requests that this node has referred to their routes' owners. It keeps an ID for at
// least holdTime, unless maxReferrals others follow sooner.
type referrals struct {
	current, old map[string]struct{}
	since        time.Time // when current was started
}

func (r *referrals) add(id string, now time.Time) {
	if now.Sub(r.since) >= holdTime || len(r.current) >= maxReferrals {
		r.old = r.current
		r.current = make(map[string]struct{})
		r.since = now
	}
	r.current[id] = struct{}{}
}

func (r *referrals) has(id string) bool {
	_, inCurrent := r.current[id]
	_, inOld := r.old[id]
	return inCurrent || inOld
}

// Refer reports whether this node refers a request to its route's owner. needsOwner says whether a new request would go
// there now. A repeat follows the first request instead, because a limit may have engaged or ended since.
func (t *Table) Refer(r *http.Request, q *job.Request, needsOwner bool) bool {
	id, _, _ := MarkOf(r.Header)
	t.mu.Lock()
	first := t.byID[id]
	t.mu.Unlock()
	if first != nil { // only then is the body worth hashing
		if request, _ := RequestOf(r, q, false); request == first.request {
			return false
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !needsOwner && !t.referred.has(id) {
		return false
	}
	t.referred.add(id, time.Now())
	return true
}
