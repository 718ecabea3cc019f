package worker

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// Pools selects the member that receives an attempt of a pool job.
type Pools interface {
	// Acquire picks a member, if possible one other than avoid, and waits briefly until that member's rate allows a request.
	// It returns false if no member can take the request or if ctx ends.
	Acquire(ctx context.Context, pool, avoid string) (Member, bool)
	// Report records the outcome of an attempt at a member. It returns the part of sig that applies to the whole pool.
	Report(m Member, out dispatch.Outcome, sig pace.Signal) pace.Signal
}

// Member identifies a member of a pool.
type Member struct {
	Pool, ID string
	Address  string // the URL of the request
}

// acquireMember returns the member for a pool job's next attempt. A retry avoids the member of the previous attempt.
func (w *Worker) acquireMember(ctx context.Context, s job.Snapshot) (*Member, bool) {
	var previous string
	if n := len(s.State.Attempts); n > 0 {
		previous = s.State.Attempts[n-1].Member
	}
	m, ok := w.Pools.Acquire(ctx, s.Job.Request.PoolID, previous)
	return &m, ok
}

// reportMember records the outcome of an attempt at a member, and returns the part of sig that applies to the whole pool.
func (w *Worker) reportMember(m Member, out *dispatch.Outcome, sig pace.Signal) pace.Signal {
	if out.Class == job.BlockedTarget && !out.MaybeExecuted {
		// The member's address is at fault and not the job, so another member may succeed.
		out.Class, sig.Failed = job.ConnectRefused, true
	}
	return w.Pools.Report(m, *out, sig)
}

// byMember notes the member that got the attempt. m is nil for a job without a pool.
func (d decision) byMember(m *Member) decision {
	if m != nil {
		if d.attempt.Member = m.ID; d.end != nil {
			d.end.Last.Member = m.ID
		}
	}
	return d
}
