package failover

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A job that has moved can hold its idempotency key for a day, and new jobs must not wait for another region that long.
// CompletedTTL after a move, each node therefore fetches a filter of that region's keys, and then asks only about those.

const (
	keyFilterPath    = "/internal/regions/key-filter"
	keyFilterTimeout = time.Minute
)

// mayHaveMovedKey reports whether a region that has received jobs must be asked about an idempotency key.
func (s *Service) mayHaveMovedKey(region string, key job.Key) bool {
	value, _ := s.movedKeys.Load(region)
	keys, fetched := value.(keylookup.KeyFilter)
	return !fetched || keys.MayHave(key.Hash().Prefix()) || s.involved(region, s.CompletedTTL)
}

// fetchMovedKeys fetches the filters that are due, and drops those that are outdated.
func (s *Service) fetchMovedKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, keyFilterTimeout)
	defer cancel()
	regions, _ := s.searchable()
	for _, region := range regions {
		if s.involved(region, s.CompletedTTL) || !s.involved(region, s.KeyTTL) {
			s.movedKeys.Delete(region)
		} else if _, fetched := s.movedKeys.Load(region); !fetched {
			keys := keylookup.NewKeyFilter()
			theirs, err := call[keylookup.KeyFilter](ctx, s.regions(), region, keyFilterPath, true)
			if keys.Merge(theirs); err == nil {
				s.movedKeys.Store(region, keys)
			}
		}
	}
}

// serveKeyFilter returns the idempotency keys of this node's jobs, and if asked, of the other members that respond.
func (s *Service) serveKeyFilter(ctx context.Context, ofMembers bool) (keylookup.KeyFilter, error) {
	keys := keylookup.NewKeyFilter()
	for id, err := range s.Store.Left(ctx) { // first, because a job may end meanwhile
		if err != nil {
			return keys, err
		}
		if found, err := s.Store.Get(ctx, id); err == nil {
			keys.Add(found.Job.Request.Key().Hash().Prefix())
		}
	}
	now := time.Now().UnixMilli()
	for d, err := range digests.All(ctx, s.Store) {
		if err != nil {
			return keys, err
		}
		if d.KeyUntil > now {
			keys.Add(d.Key)
		}
	}
	for k, err := range digests.KeptKeys(ctx, s.Store) {
		if err != nil {
			return keys, err
		}
		keys.Add(k.Key.Prefix())
	}
	if ofMembers {
		ctx, cancel := context.WithTimeout(ctx, keyFilterTimeout/2)
		defer cancel()
		filters, _ := exchange.AskAll(s.members(), func(id string) (keylookup.KeyFilter, error) {
			return call[keylookup.KeyFilter](ctx, s.members(), id, keyFilterPath, false)
		})
		for _, theirs := range filters {
			keys.Merge(theirs)
		}
	}
	return keys, nil
}
