package fleetjobs

import (
	"context"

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
	// Skipped names the nodes and regions that may still run jobs of the group, until they get its cancellation.
	Skipped []string `json:"skipped,omitempty"`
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

// CancelGroup cancels the jobs after a group, through all later stages, and then its members.
func (s *Service) CancelGroup(ctx context.Context, user, name string) (GroupCancellation, error) {
	if s.cfg.Groups == nil {
		return GroupCancellation{}, errNoGroups
	}
	done, err := s.cfg.Groups.CancelGroup(ctx, groups.RefOf(user, name), groups.Members)
	return GroupCancellation{Group: name, Cancelled: done.Jobs, Skipped: done.Missed}, err
}
