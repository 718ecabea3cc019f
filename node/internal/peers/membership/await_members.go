package membership

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// AwaitMembers returns once the member list is reliable, or ctx has ended.
func (c *Cluster) AwaitMembers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.source.view.Changes()
		if c.source.view.Roster().Unsettled == nil {
			return
		}
		chans.Await(ctx, changed)
	}
}
