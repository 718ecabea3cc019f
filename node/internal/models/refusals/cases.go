package refusals

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// caseIdle is when the case of a call is forgotten, whose client has probably left. Forgetting costs a call one more attempt.
	caseIdle = time.Hour
	// minPruneCases is the number of cases below which expired ones are kept.
	minPruneCases = 64
)

// Case is a call that backends have refused, and that no other has served yet. It outlasts an attempt, because the call may return to
// the queue to wait for the next backend. The methods that only read accept nil, which is a call that no backend has refused.
type Case struct {
	refusers []string
	// Disputed names the first backend whose refusal may be about a mistake of the client, or is "".
	Disputed string
	// Settled is set once a second backend has given such a refusal. The call then goes no further.
	Settled bool
	// RefusedAt is the time of the latest refusal.
	RefusedAt time.Time
}

// Refusers returns the backends that have refused the call.
func (c *Case) Refusers() []string {
	if c == nil {
		return nil
	}
	return c.refusers
}

// RefusedBy reports whether a backend has refused the call.
func (c *Case) RefusedBy(backend string) bool { return slices.Contains(c.Refusers(), backend) }

// Cases holds the open cases of a pool. The zero Cases is empty.
type Cases struct {
	byJob   map[job.ID]*Case
	pruneAt int
}

// Of returns the case of a call, or nil.
func (cs *Cases) Of(id job.ID) *Case { return cs.byJob[id] }

// Add records a refusal, and returns the call's case. mayBeMistake is false for a limit of the backend's account, which says nothing
// about the call.
func (cs *Cases) Add(id job.ID, backend string, mayBeMistake bool, now time.Time) *Case {
	c := cs.byJob[id]
	if c == nil {
		if cs.byJob == nil {
			cs.byJob = make(map[job.ID]*Case)
		}
		if len(cs.byJob) >= cs.pruneAt {
			maps.DeleteFunc(cs.byJob, func(_ job.ID, c *Case) bool { return now.Sub(c.RefusedAt) > caseIdle })
			cs.pruneAt = max(minPruneCases, 2*len(cs.byJob))
		}
		c = new(Case)
		cs.byJob[id] = c
	}
	c.RefusedAt = now
	if !c.RefusedBy(backend) {
		c.refusers = append(c.refusers, backend)
	}
	switch {
	case !mayBeMistake:
	case c.Disputed == "":
		c.Disputed = backend
	default:
		c.Settled = true
	}
	return c
}

// Close removes the case of a call and returns it, or nil.
func (cs *Cases) Close(id job.ID) *Case {
	c := cs.byJob[id]
	if c != nil {
		delete(cs.byJob, id)
	}
	return c
}
