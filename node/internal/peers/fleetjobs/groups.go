package fleetjobs

import (
	"context"
	"iter"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// GroupView is the JSON form of a group.
type GroupView struct {
	Group string `json:"group"`
	job.GroupCounts
	// Skipped names the regions and nodes that do not respond, and are not known to have members.
	Skipped []string `json:"skipped,omitempty"`
}

// GroupCancellation is the response to the cancellation of a group.
type GroupCancellation struct {
	Group     string `json:"group"`
	Cancelled int    `json:"cancelled"`
}

var errNoGroups = fault.New(fault.Invalid,
	"groups are not available, because this node's store does not implement store.Grouper")

// Group counts the members of a user's group in the fleet.
func (s *Service) Group(ctx context.Context, user, name string) (v GroupView, err error) {
	if s.cfg.Groups == nil {
		return v, errNoGroups
	}
	v.Group = name
	v.GroupCounts, v.Skipped, err = s.cfg.Groups.Count(ctx, groups.RefOf(user, name))
	return v, err
}

// WatchGroup yields the counts of a group, and then their changes, until ctx ends. It yields none while a node that may
// have members is absent.
func (s *Service) WatchGroup(ctx context.Context, user, name string) iter.Seq[job.GroupCounts] {
	if s.cfg.Groups == nil {
		return func(func(job.GroupCounts) bool) {}
	}
	return s.cfg.Groups.Watch(ctx, groups.RefOf(user, name))
}

// CancelGroup cancels the jobs after a group, through all later stages, and then its members.
func (s *Service) CancelGroup(ctx context.Context, user, name string) (GroupCancellation, error) {
	return s.cancelGroup(ctx, user, name, groups.Members)
}

// CancelStages is CancelGroup, and also cancels the groups that the members wait for, through all earlier stages.
func (s *Service) CancelStages(ctx context.Context, user, name string) error {
	_, err := s.cancelGroup(ctx, user, name, groups.EarlierStages)
	return err
}

func (s *Service) cancelGroup(ctx context.Context, user, name string, reach groups.Reach) (GroupCancellation, error) {
	if s.cfg.Groups == nil {
		return GroupCancellation{}, errNoGroups
	}
	n, err := s.cfg.Groups.CancelGroup(ctx, groups.RefOf(user, name), reach)
	return GroupCancellation{Group: name, Cancelled: n}, err
}
