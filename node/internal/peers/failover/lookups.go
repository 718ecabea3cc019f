package failover

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Order keys and idempotency keys belong to a region. A client whose region fails goes on in another one, so while jobs can be
// elsewhere a node searches the other regions too: in Valkey, and after a move also at their nodes, because each region may have a
// Valkey of its own.

const (
	orderPath = "/internal/regions/order"
	keyPath   = "/internal/regions/key"
)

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

// findKey returns the job that has a request's idempotency key in a region whose jobs have moved or are about to, or nil. As at other
// times, a region that cannot be searched does not keep this one from accepting the job.
func (s *Service) findKey(ctx context.Context, q *job.Request) *intake.Remote {
	if q.BatchLine != nil { // a batch moves only after its lines
		return nil
	}
	regions := s.regionsForKey(q.Key())
	if len(regions) == 0 {
		return nil
	}
	query := keyQuery{q.Key(), q.Hashes()}
	found, _ := inRegions(regions, func(region string) (*keylookup.Found, error) {
		if copied := s.findCopy(ctx, region, query); copied != nil {
			return copied, nil
		}
		return ask[*keylookup.Found](ctx, s.regions(), region, keyPath, query)
	})
	return cmp.Or(found...).For(q)
}

// keyQuery asks for the job of which a request is a duplicate.
type keyQuery struct {
	job.Key
	job.Hashes
}

// findCopy returns the job of a query among a region's copies, or nil.
func (s *Service) findCopy(ctx context.Context, region string, q keyQuery) *keylookup.Found {
	if s.hasValkey() {
		copied, _ := s.Copies.Region(region).Find(ctx, q.Hash())
		if found := keylookup.Describe(copied); found.Blocks(q.Same) {
			return found
		}
	}
	return nil
}

func (s *Service) regionsForKey(key job.Key) []string {
	failsOver := s.automatic() && s.hasValkey()
	sharedStoreSuffices := s.SharedKeys && s.KeyTTL <= s.CompletedTTL
	moved := !sharedStoreSuffices && s.Records.MovedWithin(s.KeyTTL)
	if !failsOver && !moved {
		return nil
	}
	all, silent := s.searchable()
	return slices.DeleteFunc(all, func(region string) bool {
		mayHave := moved && s.involved(region, s.KeyTTL) && s.mayHaveMovedKey(region, key)
		return !mayHave && (!failsOver || !slices.Contains(silent, region))
	})
}

// involved reports whether a region is giving jobs away, or has received some within d.
func (s *Service) involved(region string, d time.Duration) bool {
	for from, r := range s.Records.all() {
		if r.movedWithin(d) && (r.To == region || from == region && !r.Done) {
			return true
		}
	}
	return false
}

func (s *Service) serveKey(ctx context.Context, q keyQuery) (*keylookup.Found, error) {
	holder, err := store.FindKey(ctx, s.Store, q.Key)
	var stored job.Snapshot
	switch {
	case err != nil:
	case holder.OnlyRepeats && !q.Same(holder.Hashes()):
		err = store.ErrNotFound
	case holder.Gone != "":
		return keylookup.DescribeGone(holder), nil
	default:
		stored, err = s.Store.Get(ctx, holder.ID)
	}
	switch {
	case !errors.Is(err, store.ErrNotFound):
		return keylookup.Describe(stored), err
	case s.Keys != nil:
		if found := s.Keys.OnPeers(ctx, q.Key, q.Hashes); found != nil {
			return found, nil
		}
		return s.findCopy(ctx, s.Region, q), nil // of a dead member
	}
	return nil, nil //nolint:nilnil // no job has the key
}
