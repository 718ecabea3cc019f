package results

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

var errNoValkey = errors.New("no Valkey is configured")

// SetAll writes key entries, given by wire hash, and returns an error unless all were written. Unlike Ended it is synchronous, and
// the caller is responsible for retrying.
func (r *Region) SetAll(ctx context.Context, values map[string]string) error {
	if r == nil {
		return errNoValkey
	}
	for hashes := range slices.Chunk(slices.Collect(maps.Keys(values)), batchSize) {
		_, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (struct{}, error) {
			commands := make([]valkey.Completed, len(hashes))
			for i, hash := range hashes {
				commands[i] = c.B().Set().Key(r.cfg.Prefix + hash).Value(values[hash]).Px(r.cfg.TTL).Build().ToRetryable()
			}
			return struct{}{}, firstError(c.DoMulti(ctx, commands...))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
