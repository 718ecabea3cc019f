package regionkeys

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// noticeTime is how long the other regions may take to notice that a node has started.
	noticeTime = 5 * time.Second
	// lagTime is how long a sender counts as ahead of its mark without another request. It may have stopped.
	lagTime = 10 * time.Second
)

// Lookup returns the other regions' records of an idempotency key, and the regions whose records may be incomplete.
// It sends no request if this node owns the key's tenant, and never one to another region.
func (s *Service) Lookup(ctx context.Context, key job.Key) (records []Record, incomplete []string) {
	if !s.hasRegions.Load() && !s.table.used.Load() {
		return nil, nil
	}
	hash := key.Hash()
	got, err := s.find(ctx, membership.TenantKey(key), hash[:hashBytes])
	if err != nil {
		got.Incomplete = s.Listed()
	}
	now := time.Now()
	for _, p := range got.Found {
		if r, valid := parse(p, now); valid && r.Region != s.Region && s.Takes(r.Region) {
			records = append(records, r)
		}
	}
	return records, slices.DeleteFunc(got.Incomplete, func(region string) bool { return !s.Takes(region) })
}

// find asks the first holder that responds.
func (s *Service) find(ctx context.Context, tenant string, hash []byte) (got message, err error) {
	if s.Cluster == nil {
		return s.findHere(ctx, hash)
	}
	candidates := holdersOf(s.Cluster.Members(), tenant)
	// After a member has left, the second holder gets its records only once the senders have given that member up.
	stable := time.Since(time.UnixMilli(s.membersChangedAt.Load())) > memberGrace+pollInterval
	if stable && slices.ContainsFunc(candidates, func(m cluster.Member) bool { return m.ID == s.NodeID }) {
		return s.findHere(ctx, hash)
	}
	err = errors.ErrUnsupported
	for _, m := range candidates {
		if m.ID == s.NodeID {
			return s.findHere(ctx, hash)
		}
		bounded, cancel := context.WithTimeout(ctx, memberTimeout)
		got, err = s.askMember(bounded, m.ID, message{Find: hash})
		cancel()
		if err == nil {
			break
		}
	}
	return got, err
}

func (s *Service) findHere(ctx context.Context, hash []byte) (got message, err error) {
	got.Incomplete = s.incomplete() // first, because the missing records may arrive in between
	got.Found, err = s.table.find(ctx, hash)
	return got, err
}

// incomplete returns the regions whose records this node may lack.
func (s *Service) incomplete() (regions []string) {
	if s.Pairs == nil || time.Since(s.startedAt) < noticeTime {
		return s.Listed()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.lagging, func(_ sender, at time.Time) bool { return time.Since(at) > lagTime })
	for from := range s.lagging {
		regions = append(regions, from.Region)
	}
	return regions
}
