package failover

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ExtendIntake makes an intake find the jobs and copies of other regions.
func (s *Service) ExtendIntake(c *intake.Config) {
	c.FindInRegions = s.findKey
	if s.Copies != nil {
		c.Copies = fleetCopies{s.Copies, s}
	}
}

// fleetCopies accepts a duplicate's copy in any region's group.
type fleetCopies struct {
	*replication.Replicator
	service *Service
}

// Confirm implements intake.Copies.
func (c fleetCopies) Confirm(ctx context.Context, id job.ID) error {
	err := c.Replicator.Confirm(ctx, id)
	regions, _ := c.service.searchable()
	if err != nil && slices.ContainsFunc(regions, func(region string) bool { return c.Region(region).Has(ctx, id) }) {
		return nil
	}
	return err
}
