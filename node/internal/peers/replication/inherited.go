package replication

import (
	"context"
	"errors"

	"github.com/valkey-io/valkey-go"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// NeverCopied returns the part of a former node's work that has no copy and has not been taken from that node.
func (r *Replicator) NeverCopied(ctx context.Context, node string, work []store.Handed) (rest []store.Handed, _ error) {
	copied := make([]bool, len(work))
	var reading errgroup.Group
	for i, h := range work {
		reading.Go(func() (err error) {
			copied[i], err = r.wasCopied(ctx, node, h.Job.ID)
			return err
		})
	}
	err := reading.Wait()
	for i, h := range work {
		if !copied[i] {
			rest = append(rest, h)
		}
	}
	return rest, err
}

func (r *Replicator) wasCopied(ctx context.Context, node string, id job.ID) (bool, error) {
	if _, err := r.Get(ctx, id); !errors.Is(err, store.ErrNotFound) {
		return true, err
	}
	return link.Do(ctx, r.link, func(ctx context.Context, c valkey.Client) (bool, error) {
		return c.Do(ctx, c.B().Hexists().Key(r.prefix+"taken:"+node).Field(id.String()).Build()).AsBool()
	})
}
