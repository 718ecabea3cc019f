package regionkeys

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// entry is a record on its way to the other regions.
type entry struct {
	record [recordBytes]byte
	// tenant selects the members that store the record. It is empty if that is unknown, and all members then do.
	tenant string
	// endedAt is when the job has ended, in Unix ms, or 0 if it has not. A resync from that time finds the job.
	endedAt int64
}

// Stored reports a job that the node has accepted, or has got from another node. It does not block.
func (s *Service) Stored(j *job.Job) {
	if s != nil && s.sharing.Load() && isShared(j) {
		s.changed(j.ID, nil)
	}
}

// Ended reports a job that has just ended. It does not block.
func (s *Service) Ended(now job.Snapshot) {
	j := now.Job
	switch {
	case s == nil || !s.sharing.Load() || !isShared(j):
	case j.Voided(now.State), now.KeyHold(time.Now().UnixMilli()) == job.KeyFree: // the store may not return it
		s.changed(j.ID, new(j.Request.Key()))
	default:
		s.changed(j.ID, nil)
	}
}

// Deleted reports jobs that were deleted before their time. It does not block.
func (s *Service) Deleted(keys map[job.ID]job.Key) {
	if s != nil && s.sharing.Load() {
		for id, key := range keys {
			s.changed(id, &key)
		}
	}
}

// changed notes a job for the next round. freed is its idempotency key if that is free now, and otherwise nil.
func (s *Service) changed(id job.ID, freed *job.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes[id] == nil {
		s.changes[id] = freed
	}
}

// round gives each feed the records of the jobs that have changed, and returns the feeds.
func (s *Service) round(ctx context.Context) []*feed {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	regions, sharedBefore := s.Listed(), s.SharedBefore()
	s.hasRegions.Store(len(regions) > 0 || time.Since(s.startedAt) < noticeTime) // discovery may be under way
	if sharedBefore == 0 {
		regions = nil
	}
	s.sharing.Store(len(regions) > 0) // before a feed exists, whose first resync covers the earlier changes
	feeds := s.feedsOf(regions)
	if len(feeds) > 0 && time.Now().After(s.refreshAt) {
		s.refreshAt = time.Now().Add(refreshInterval)
		ids, _ := s.withWork(ctx) // the records outlast several tries
		for _, id := range ids {
			s.changed(id, nil)
		}
	}

	began, changes := time.Now(), s.takeChanges()
	if len(feeds) == 0 || len(changes) == 0 {
		return feeds
	}
	entries, complete := make([]entry, 0, len(changes)), true
	for id, freed := range changes {
		if freed != nil {
			if id.Time().UnixMilli() < sharedBefore {
				deletion := entry{record: encode(freed.Hash(), id, value{}), tenant: membership.TenantKey(*freed)}
				entries = append(entries, deletion)
			}
			continue
		}
		var err error
		if entries, err = s.appendEntry(ctx, entries, id, sharedBefore); err != nil {
			s.changed(id, nil)
			complete = false
		}
	}
	var upTo int64
	if complete {
		upTo = began.UnixMilli()
	}
	for _, f := range feeds {
		f.add(entries, upTo)
	}
	return feeds
}

func (s *Service) takeChanges() map[job.ID]*job.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	changes := s.changes
	if len(changes) == 0 {
		return nil
	}
	s.changes = make(map[job.ID]*job.Key)
	return changes
}

// feedsOf makes the feeds match a list of regions, and returns them.
func (s *Service) feedsOf(regions []string) []*feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.feeds, func(region string, _ *feed) bool { return !slices.Contains(regions, region) })
	for _, region := range regions {
		if s.feeds[region] == nil {
			s.feeds[region] = newFeed(s, region)
		}
	}
	return slices.Collect(maps.Values(s.feeds))
}

// Recheck makes the node ask a region for its members and their marks soon, because a node may have started there.
func (s *Service) Recheck(region string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.feeds[region]; f != nil {
		f.pollAt.Store(0)
	}
}

func (s *Service) unsent() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.feeds {
		n += f.unsent()
	}
	return n
}
