package failover

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	originsKey = "region-origins"
	// maxOrigins bounds the nodes that were replaced. A running node whose entry is dropped adds it again.
	maxOrigins = 2000
)

// origins tells a region's own jobs from those that it has received. A job's ID names the node that accepted it, so it is enough to
// store each node's region. The maps are immutable, and their values are Unix ms.
type origins struct {
	Nodes     map[string]int64 `json:"nodes"`     // when each "region=ID" was first seen
	Receivers map[string]int64 `json:"receivers"` // when each region may last have received jobs
}

// originLog holds the origins, which nodes pass on with their statuses. It is safe for concurrent use.
type originLog struct {
	saved origins // only save uses it

	mu      sync.Mutex // guards current
	current origins
}

// merge adds another node's origins, and returns the result.
func (l *originLog) merge(other origins) origins {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current = origins{latestOf(l.current.Nodes, other.Nodes), latestOf(l.current.Receivers, other.Receivers)}
	return l.current
}

// latestOf returns the later time for each key. It returns a itself if b adds nothing.
func latestOf(a, b map[string]int64) map[string]int64 {
	merged := maps.Clone(b)
	if maps.DeleteFunc(merged, func(key string, at int64) bool { return at <= a[key] }); len(merged) == 0 {
		return a
	}
	for key, at := range a {
		merged[key] = max(at, merged[key])
	}
	oldestFirst := slices.SortedFunc(maps.Keys(merged), func(x, y string) int { return cmp.Compare(merged[x], merged[y]) })
	for _, key := range oldestFirst[:max(len(merged)-maxOrigins, 0)] {
		delete(merged, key)
	}
	return merged
}

// observe adds what a status and the records show, and returns the result.
func (l *originLog) observe(st status, records map[string]record) origins {
	known, seen := l.merge(st.Origins), origins{make(map[string]int64), make(map[string]int64)}
	name := st.From.Region + membership.RegionSeparator + st.From.ID
	seen.Nodes[name] = cmp.Or(known.Nodes[name], time.Now().UnixMilli())
	for _, r := range records {
		if r.To != "" {
			seen.Receivers[r.To] = max(seen.Receivers[r.To], r.ChangedAt)
		}
	}
	return l.merge(seen)
}

// save stores the origins if they have changed. Calls must not overlap.
func (l *originLog) save(ctx context.Context, to store.KeyValues) error {
	o := l.merge(origins{})
	if to == nil || maps.Equal(o.Nodes, l.saved.Nodes) && maps.Equal(o.Receivers, l.saved.Receivers) {
		return nil
	}
	err := writeJSON(ctx, to, originsKey, o)
	if err == nil {
		l.saved = o
	}
	return err
}

// tagsOf returns the tags of the nodes in some regions.
func (o origins) tagsOf(in func(region string) bool) map[job.NodeTag]bool {
	tags := make(map[job.NodeTag]bool)
	for name := range o.Nodes {
		if region, id, _ := strings.Cut(name, membership.RegionSeparator); in(region) {
			tags[job.TagOf(id)] = true
		}
	}
	return tags
}

// Receivers returns the other regions that may have received jobs from this one within d, and a time before which all those jobs
// were accepted.
func (s *Service) Receivers(d time.Duration) (regions []string, acceptedBefore time.Time) {
	own := s.Records.of(s.Region)
	if !own.movedWithin(d) {
		return nil, acceptedBefore
	}
	known := s.Records.origins.observe(status{From: nodeName{s.Region, s.NodeID}}, s.Records.all())
	for region, at := range known.Receivers {
		r := s.Records.of(region)
		emptied := r.vacated() && r.Done
		if region != s.Region && !emptied && (time.Since(time.UnixMilli(at)) < d || s.involved(region, d)) {
			regions = append(regions, region)
		}
	}
	if slices.Sort(regions); own.movedWithin(settleTime) {
		return regions, time.Now().Add(settleTime)
	}
	return regions, time.UnixMilli(own.ChangedAt).Add(settleTime)
}

// Tags returns the tags in the IDs of this region's jobs, including those that it has taken from vacated regions, and the tags of
// another region's own jobs.
func (s *Service) Tags(other string) (ours, theirs map[job.NodeTag]bool) {
	known := s.Records.origins.merge(origins{})
	ours = known.tagsOf(func(region string) bool {
		r := s.Records.of(region)
		return region == s.Region || region != other && r.vacated() && r.To == s.Region
	})
	return ours, known.tagsOf(func(region string) bool { return region == other })
}

// Foreign returns the tags of the other regions' nodes. Each has the time in Unix ms before which that region's jobs
// may have moved to this one, or 0.
func (s *Service) Foreign() map[job.NodeTag]int64 {
	foreign, known := make(map[job.NodeTag]int64), s.Records.origins.merge(origins{})
	for name := range known.Nodes {
		region, id, _ := strings.Cut(name, membership.RegionSeparator)
		var movedBefore int64
		r := s.Records.of(region)
		switch {
		case s.Records.Successor(region) == s.Region:
			movedBefore = math.MaxInt64
		case r.To == s.Region: // it has returned since
			movedBefore = r.ChangedAt
		}
		foreign[job.TagOf(id)] = movedBefore
	}
	for tag := range known.tagsOf(func(region string) bool { return region == s.Region }) {
		delete(foreign, tag)
	}
	return foreign
}
