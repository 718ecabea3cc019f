package worker

import (
	"context"
	"net/netip"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// Pools selects the member that receives an attempt of a pool job, and follows the backends of sites.
type Pools interface {
	// Pick leases a member, and waits briefly until that member's rate allows a request. The member holds a slot until
	// Report or Lease.Cancel. Pick returns false if no member can take the request or if ctx ends.
	Pick(ctx context.Context, c Choice) (Member, bool)
	// Report records the outcome of an attempt at a member. It returns the part of sig that applies to the whole pool.
	Report(m Member, out dispatch.Outcome, sig pace.Signal) pace.Signal
	// NoteServed records the host and the scheme of a request that a site has served, for its health requests.
	NoteServed(target, host, scheme string)
	// IsPrivate reports whether the host of a backend's URL has only private addresses.
	IsPrivate(ctx context.Context, url string) bool
}

// Choice is what Pools.Pick knows about a request.
type Choice struct {
	Pool  string
	Avoid string // the member of the previous attempt, which is picked only if no other has room
	// Tried lists the members that have turned this attempt away. They are not picked, and Pick waits for a slot of another member.
	Tried    []string
	Affinity uint64 // job.Call.Affinity
	// Suspect marks a job that has failed in a way that may be its own fault. Another such failure says nothing about the member.
	Suspect bool
	// Call is set for a route's call, and holds the member that the queue has reserved for it.
	Call *placement.Call
}

// Member identifies a member of a pool.
type Member struct {
	Pool, ID string
	Address  string         // the URL of the request, or its base URL if the job has a path
	IP       netip.Addr     // if valid, where to connect in place of a lookup of the URL's host
	Server   *egress.Server // may be nil
	Lease    Lease
}

// Lease is the slot of a member that one request holds.
type Lease interface {
	// Cancel frees the slot if there is nothing to report.
	Cancel()
	// Prepare adapts a route's call to the member, and has the member observe the response.
	Prepare(c *dispatch.Call)
	// MarkForwarded keeps a request to a registered member from passing for a loopback client's at a node's own route.
	MarkForwarded(c *dispatch.Call)
	// Refused reports, after Pools.Report, whether the member cannot serve the call although another may: it lacks the model, the
	// endpoint or the object that the call names, its own API key does not work, or it gives an error that another may not.
	Refused() bool
	// Misleads reports, after Pools.Report, whether the client should get the previous member's refusal in place of this one.
	Misleads() bool
	// Stays reports, after Pools.Report, whether a call that the member has turned away waits for it, to keep its session or cached prompt.
	Stays() bool
	// CacheObserver returns nil unless the call has a prompt.
	CacheObserver() placement.CacheObserver
	// RetryAfter returns, after Pools.Report, the part of the member's Retry-After that applies to the call's retry.
	RetryAfter(stated pace.RetryAfter) pace.RetryAfter
	// Watched reports whether the request is watched for a stall, and whether it may then move. safe marks a GET or HEAD.
	Watched(safe bool) (watched, mayMove bool)
	// Watch starts that watch. The pool calls move, unless it is nil, if the member stalls.
	Watch(c *dispatch.Call, move func())
	// Output reports that a watched response has had more output.
	Output(streamed bool)
}

// acquireMember picks the member for a pool job's next request, and reports whether there is one.
func (w *Worker) acquireMember(ctx context.Context, run *jobRun, tried []string) bool {
	h := placement.HistoryOf(&run.State)
	c := Choice{Pool: run.Job.Request.PoolID, Tried: tried, Avoid: h.Avoid, Suspect: h.Suspect, Call: run.placement}
	if call := run.Job.Request.Call; call != nil {
		c.Affinity = call.Affinity
	}
	m, ok := w.Pools.Pick(ctx, c)
	run.leased = ok
	if ok {
		run.member = &m
	}
	return ok
}

// releaseMember frees the member's slot if no request was reported.
func (w *Worker) releaseMember(run *jobRun) {
	if run.leased {
		run.leased = false
		run.member.Lease.Cancel()
	}
}

// byMember notes the member that got the attempt. m is nil for a job without a pool.
func (d decision) byMember(m *Member) decision {
	if m == nil {
		return d
	}
	d.attempt.Member = m.ID
	if d.end != nil {
		d.end.Last.Member = m.ID
	}
	return d
}
