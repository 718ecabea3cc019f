package failover

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Order keys belong to a region. A client whose region fails goes on in another one, so while jobs can be elsewhere a
// node searches the other regions too: in Valkey, and after a move also at their nodes, because each region may have a
// Valkey of its own. idempotency_keys.go does the same for idempotency keys.

const orderPath = "/internal/regions/order"

// searchable returns the other regions that can have jobs, and those of them that are silent.
func (s *Service) searchable() (all, silent []string) {
	responding, known := s.Router.Responding(), s.silence()
	s.mu.Lock()
	defer s.mu.Unlock()
	for region := range known {
		switch {
		case len(responding[region]) > 0:
			all = append(all, region)
		case !s.noCopies[region] && !s.Records.Retired(region):
			all, silent = append(all, region), append(silent, region)
		}
	}
	return all, silent
}

// inRegions calls find for all regions at once.
func inRegions[T any](regions []string, find func(region string) (T, error)) ([]T, error) {
	found := make([]T, len(regions))
	var asking errgroup.Group
	for i, region := range regions {
		asking.Go(func() (err error) {
			found[i], err = find(region)
			return err
		})
	}
	err := asking.Wait()
	return found, err
}

// Orphan returns a job of a silent region from its copy. It needs replication.
func (s *Service) Orphan(ctx context.Context, id job.ID) (job.Snapshot, bool) {
	_, silent := s.searchable()
	for _, region := range silent {
		if found, ok := s.Copies.Region(region).Orphan(ctx, id); ok {
			return found, true
		}
	}
	return job.Snapshot{}, false
}
