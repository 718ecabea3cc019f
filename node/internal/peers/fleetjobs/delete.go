package fleetjobs

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// DeleteJob deletes a finished job. It succeeds only if no node can show a copy again, for which it may have stored an
// operation. Unless user is empty, the job of another user counts as not found. Peers use DeleteForPeer, so the sender
// is always a client.
func (s *Service) DeleteJob(ctx context.Context, id job.ID, user string) (operationID string, _ error) {
	q := Deletion{IDs: []job.ID{id}, User: user}
	got, err := s.deleteCopies(ctx, q, s.regionsShareJobs())
	if err == nil && len(got.Deleted)+len(got.Kept) == 0 && s.cfg.Regions != nil {
		got, err = s.deleteCopies(ctx, q, true)
	}
	if err != nil {
		return "", err
	}
	if why, kept := got.Kept[id]; kept {
		return "", fault.New(fault.Conflict, "%s", why)
	}
	if s.hasUnadoptedCopy(ctx, id) {
		got.Skipped = s.withAbsentWithCopies(got.Skipped)
		if len(got.Skipped) == 0 {
			return "", fault.New(fault.Unavailable,
				"job %s may remain at Valkey (no node has adopted its copy); repeat the request", id)
		}
	}
	o := operations.Outcome{MayStillRun: len(got.Skipped) > 0}
	if ops := s.cfg.Operations; ops != nil {
		r := operations.Request{Action: operations.Delete, User: user, Job: id}
		o = ops.Store(ctx, r, ops.Now(), namesOf(got.Skipped))
	}
	switch {
	case got.Deleted[id] && !o.MayStillRun:
		return o.ID, nil
	case len(got.Skipped) > 0: // an absent node may also have the job unfinished, and would then keep it
		return "", withOperation(mayRemain(id, got.Skipped), o.ID)
	}
	return "", cmp.Or(s.checkAbsent(ctx, id), notFound())
}

// hasUnadoptedCopy is orphan without the operations and tombstones that hide a copy, which other nodes may yet lack.
func (s *Service) hasUnadoptedCopy(ctx context.Context, id job.ID) (found bool) {
	if s.cfg.Orphan != nil {
		_, found = s.cfg.Orphan(ctx, id)
	}
	return found
}

func mayRemain(id job.ID, skipped []SkippedNode) error {
	var places []string
	for _, n := range skipped {
		places = append(places, n.NodeID+" ("+n.Error+")")
	}
	return fault.New(fault.Unavailable, "job %s may remain at %s; repeat the request", id, strings.Join(places, ", "))
}

// Delete deletes one page of the finished jobs that match a DeleteFilter.
func (s *Service) Delete(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
	return s.applyOrStore(ctx, change{
		from: from, filter: f, empty: ChangePage{Deleted: []string{}},
		serve: s.deletePage, method: http.MethodDelete, path: "/jobs",
	}, operations.Delete)
}

func (s *Service) deletePage(ctx context.Context, _ Origin, f Filter) (ChangePage, error) {
	found, err := s.selectJobs(ctx, f)
	if err != nil {
		return ChangePage{}, err
	}
	// An empty page is sent too, because only the deletion reports every node that may have finished jobs.
	q := Deletion{IDs: found.ids(), User: f.query.UserID}
	q.AllKeptKeys = f.selectsKeptKeys() && found.Next.IsZero() // on the last page, after all jobs that could leave one
	got, err := s.deleteCopies(ctx, q, s.regionsShareJobs())
	if err == nil && len(got.Skipped) > 0 && len(got.Deleted) > 0 {
		err = s.omitListed(ctx, f, got.Deleted)
	}
	if err != nil {
		return ChangePage{}, err
	}
	page := ChangePage{Deleted: []string{}, Kept: len(got.Kept), PageEnd: found.end()}
	for _, j := range found.Jobs {
		if _, kept := got.Kept[j.ID]; got.Deleted[j.ID] && !kept {
			page.Deleted = append(page.Deleted, j.Summary.JobID)
		}
	}
	page.SkippedNodes = s.withAbsentWithCopies(slices.Concat(page.SkippedNodes, got.Skipped))
	return page, nil
}

// withAbsentWithCopies adds the nodes whose copies in Valkey no filter finds, and returns each node once.
func (s *Service) withAbsentWithCopies(skipped []SkippedNode) []SkippedNode {
	if s.cfg.AbsentWithCopies != nil {
		const why = "it is away, and its jobs in Valkey have not been taken over"
		for _, id := range s.cfg.AbsentWithCopies() {
			skipped = append(skipped, SkippedNode{NodeID: id, Error: why, Away: true})
		}
	}
	slices.SortStableFunc(skipped, func(a, b SkippedNode) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return slices.CompactFunc(skipped, func(a, b SkippedNode) bool { return a.NodeID == b.NodeID })
}

// omitListed removes the jobs that a filter still selects, because a peer has listed its copy but not deleted it.
func (s *Service) omitListed(ctx context.Context, f Filter, deleted map[job.ID]bool) error {
	left, err := s.selectJobs(ctx, f)
	for _, j := range left.Jobs {
		delete(deleted, j.ID)
	}
	return err
}
