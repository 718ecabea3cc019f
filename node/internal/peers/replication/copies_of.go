package replication

import (
	"context"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// CopiesOf returns how many copies with work left a node of any region has, and whether other nodes have taken over all that it had.
// It returns zero values if Valkey is unavailable.
func (r *Replicator) CopiesOf(ctx context.Context, region, node string) (waiting int, takenOver bool) {
	prefix := r.Region(region).group.prefix
	counts, err := link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (counts [3]int64, err error) {
		for i, reply := range c.DoMulti(ctx,
			c.B().Zcount().Key(prefix+"held:"+node).Min("0").Max("0").Build(),
			c.B().Zcount().Key(prefix+"inbox:"+node).Min("0").Max("0").Build(),
			c.B().Exists().Key(prefix+"taken:"+node).Build(),
		) {
			if counts[i], err = reply.AsInt64(); err != nil {
				break
			}
		}
		return counts, err
	})
	if err != nil {
		return 0, false
	}
	waiting = int(counts[0] + counts[1])
	return waiting, waiting == 0 && counts[2] > 0
}
