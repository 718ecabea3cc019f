package membership

import "context"

// AwaitMembers returns once the member list is reliable, or ctx has ended.
func (c *Cluster) AwaitMembers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.source.view.Changes()
		if c.source.view.Roster().Unsettled == nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
