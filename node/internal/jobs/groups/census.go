package groups

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// censusFor is how long a census serves new followers. Each census also renews the lease of the members.
const censusFor = time.Second

// census is one read of a group's members on this node. New followers share it, because a stage of n jobs after a
// stage of n jobs would otherwise cost n² reads. It is dropped when a member is accepted, arrives or leaves.
type census struct {
	done chan struct{} // closed once the next four fields are set

	part    View
	total   int   // of the merged members
	latest  int64 // see latestDeadline
	takenAt time.Time

	latestEnded int64 // the latest deadline of the members that have ended since it began; Service.mu guards it
}

// current reports whether a census is in progress, or still valid. The caller must hold Service.mu.
func (c *census) current() bool {
	if !chans.Poll(c.done) {
		return true
	}
	return time.Since(c.takenAt) < censusFor && (c.latest == 0 || c.latestEnded < c.latest)
}

// Prepare sets Job.Awaits of a new follower, and extends its default deadline. It waits for the nodes that respond.
func (s *Service) Prepare(ctx context.Context, j *job.Job) {
	q := s.retaining(RefOf(j.Request.UserID, j.Request.After))
	s.addWatchers(q.Group, 1) // keeps the record, which has the census
	defer s.addWatchers(q.Group, -1)
	s.Table.Await(ctx)
	own := s.sharedCensus(ctx, q)
	v := View{Known: addKnown(own.part.Known, job.KnownMembers{Total: own.total})}
	v = s.addPeers(ctx, q, v)
	latest := max(own.latest, latestDeadline(v.Members))
	if len(v.Members) > 0 { // a member may be on several nodes
		v.Members = slices.Concat(own.part.Members, v.Members)
		v.Known.Total = max(v.Known.Total, len(v.merged()))
	}
	s.withGroup(q.Group.Hash, func(g *group) {
		g.known = addKnown(g.known, v.Known)
		v.Known = g.known
	})
	if j.Awaits != nil { // a rerun has that of its original
		v.Known = addKnown(v.Known, *j.Awaits)
	}
	j.Awaits = new(v.Known)
	if j.Request.ExecuteBefore != 0 {
		return
	}
	if len(own.part.Absent)+len(v.Absent)+len(v.Silent) > 0 { // those nodes may have members with the default deadline
		latest = max(latest, j.CreatedAt+s.QueuedTTL.Milliseconds())
	}
	j.Deadline = max(j.Deadline, latest+s.QueuedTTL.Milliseconds())
}

// sharedCensus returns the current census of a group that has a record. It takes one if there is none.
func (s *Service) sharedCensus(ctx context.Context, q Query) *census {
	fresh := &census{done: make(chan struct{})}
	var shared *census
	s.withGroup(q.Group.Hash, func(g *group) {
		if g.census == nil || !g.census.current() {
			g.census = fresh
		}
		shared = g.census
	})
	if shared != fresh {
		select {
		case <-shared.done:
			if len(shared.part.Absent) == 0 && !s.Incomplete(q.Group.Hash) {
				return shared
			}
		case <-ctx.Done():
		}
	}
	defer close(fresh.done)
	fresh.part = s.Part(ctx, q)
	fresh.total, fresh.latest, fresh.takenAt = len(fresh.part.merged()), latestDeadline(fresh.part.Members), time.Now()
	return fresh
}

// latestDeadline returns the latest deadline of the unfinished members, or 0 if there are none.
func latestDeadline(members []Member) (latest int64) {
	for _, m := range members {
		if !m.Status.Ended() {
			latest = max(latest, m.Deadline)
		}
	}
	return latest
}
