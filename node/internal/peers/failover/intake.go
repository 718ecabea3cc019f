package failover

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ExtendIntake makes an intake find the jobs and copies of other regions, and accept none after a drain.
func (s *Service) ExtendIntake(c *intake.Config) {
	c.FindInRegions = s.findKey
	queued := c.Queued
	c.Queued = func(j *job.Job) {
		s.RegionKeys.Stored(j)
		if queued != nil {
			queued(j)
		}
	}
	check := c.Check
	c.Check = func(ctx context.Context, q *job.Request) error {
		// The operator may stop a drained region at any time once it is empty, so it must stay empty.
		if !q.Attached && !q.Web && s.Records.Retired(s.Region) {
			return fault.New(fault.Unavailable, "region %s is drained and cannot pass this request on; send it to another region", s.Region)
		}
		return check(ctx, q)
	}
	if s.Copies != nil {
		c.Copies = fleetCopies{s.Copies, s}
	}
}

// fleetCopies accepts a duplicate's copy in any region's group.
type fleetCopies struct {
	*replication.Valkey
	service *Service
}

// Confirm implements intake.Copies.
func (c fleetCopies) Confirm(ctx context.Context, id job.ID) error {
	err := c.Valkey.Confirm(ctx, id)
	regions, _ := c.service.searchable()
	if err != nil && slices.ContainsFunc(regions, func(region string) bool { return c.Region(region).Has(ctx, id) }) {
		return nil
	}
	return err
}
