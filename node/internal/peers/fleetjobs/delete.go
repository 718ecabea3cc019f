package fleetjobs

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// DeleteJob deletes a finished job. It succeeds only if no node can have a copy left. Unless user is empty, the job of
// another user counts as not found. Peers use DeleteForPeer, so the sender is always a client.
func (s *Service) DeleteJob(ctx context.Context, id job.ID, user string) error {
	q := Deletion{IDs: []job.ID{id}, User: user}
	got, err := s.deleteCopies(ctx, q, s.regionsShareJobs())
	if err == nil && len(got.Deleted)+len(got.Kept) == 0 && s.cfg.Regions != nil {
		got, err = s.deleteCopies(ctx, q, true)
	}
	if err != nil {
		return err
	}
	return s.checkDeleted(ctx, id, got)
}

// checkDeleted returns a fault unless a deletion has found a job, and has left no copy of it.
func (s *Service) checkDeleted(ctx context.Context, id job.ID, got deletionResult) error {
	if why, kept := got.Kept[id]; kept {
		return fault.New(fault.Conflict, "%s", why)
	}
	var places []string
	for _, n := range got.Skipped {
		places = append(places, n.NodeID+" ("+n.Error+")")
	}
	if _, ok := s.orphan(ctx, id); ok {
		places = append(places, "Valkey (no node has adopted its copy)")
	}
	switch {
	case len(places) > 0:
		return fault.New(fault.Unavailable, "job %s may remain at %s; repeat the request", id, strings.Join(places, ", "))
	case !got.Deleted[id]:
		return cmp.Or(s.checkAbsent(ctx, id), notFound())
	}
	return nil
}

// Delete deletes one page of the finished jobs that match a DeleteFilter.
func (s *Service) Delete(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
	return s.apply(ctx, change{
		from: from, filter: f, empty: ChangePage{Deleted: []string{}},
		serve: s.deletePage, method: http.MethodDelete, path: "/jobs",
	})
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
	page.SkippedNodes = s.withAbsentHolders(slices.Concat(page.SkippedNodes, got.Skipped))
	return page, nil
}

// withAbsentHolders adds the nodes whose copies in Valkey no filter finds, and returns each node once.
func (s *Service) withAbsentHolders(skipped []SkippedNode) []SkippedNode {
	if s.cfg.AbsentHolders != nil {
		const why = "it is away, and its jobs in Valkey have not been taken over"
		for _, id := range s.cfg.AbsentHolders() {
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
