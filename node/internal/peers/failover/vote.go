package failover

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// The two rules of this file belong together. The jobs of a region are taken only if a majority of the regions has lost contact
// with it, and a region without Valkey starts them only while those that it cannot reach are no majority.

// policy is what a node stores in Valkey about the failover of its jobs.
type policy struct {
	Mode  string
	After time.Duration
	// Nearest lists the other regions by their distance from the node.
	Nearest []string
}

// confirmTime is how long a node that has just started, or just reached Valkey, must miss a region that others have missed for After.
// By then a region that is cut off holds its jobs, and one that is not has renewed its leases.
func (p policy) confirmTime() time.Duration { return min(p.After, 2*statusTTL) }

// electorate returns the regions that count toward a majority about one of them.
func (s *Service) electorate(subject string) []string {
	regions := slices.DeleteFunc(append(s.regions().PeerIDs(), s.Region), func(region string) bool {
		r := s.Records.of(region)
		return region == subject || r.Taken || r.retired()
	})
	return append(regions, subject)
}

// successorOf returns the region that takes the jobs of a lost one, or "" if they must stay. statuses are those of all nodes that respond.
func successorOf(lost string, p policy, electorate []string, statuses []status) string {
	agree, able := make(map[string]bool), make(map[string]bool)
	var longest time.Duration
	for _, st := range statuses {
		region, needed := st.From.Region, p.After
		if st.Unheard[lost] {
			needed = p.confirmTime()
		}
		switch silence, listed := st.Silence[lost]; {
		case region == lost, listed && silence < needed:
			return ""
		case listed && slices.Contains(electorate, region):
			agree[region], longest = true, max(longest, silence)
			able[region] = able[region] || st.HasValkey && len(st.Members) > 0
		}
	}
	if 2*len(agree) <= len(electorate) || longest < p.After {
		return ""
	}
	for _, region := range slices.Concat(p.Nearest, slices.Sorted(maps.Keys(able))) {
		if able[region] {
			return region
		}
	}
	return ""
}

// outvoted reports whether the regions that self has not reached could take its jobs.
func outvoted(self string, electorate []string, reached map[string]bool) bool {
	unreached := 0
	for _, region := range electorate {
		if region != self && !reached[region] {
			unreached++
		}
	}
	return 2*unreached > len(electorate)
}

// nearest returns the other live regions, the nearest first.
func (s *Service) nearest() (regions []string) {
	for _, r := range s.Router.Status().Regions {
		if r.State == redirect.Live {
			regions = append(regions, r.Name)
		}
	}
	return regions
}

// policyLoop keeps the node's policy in Valkey.
func (s *Service) policyLoop(ctx context.Context) {
	var stored []string
	var storedAt time.Time
	var storedIn int64
	for range ctxtime.Rounds(ctx, tick) {
		contact, p := s.Copies.Contact(), policy{Mode: s.Mode, After: s.Takeover}
		if s.automatic() {
			p.Nearest = s.nearest()
		}
		// Regions at about one distance keep changing places. A list that shrinks may be the start of this region's failure.
		reordered := len(p.Nearest) == len(stored) && !slices.Equal(p.Nearest, stored) && time.Since(storedAt) > repeatInterval
		if contact == 0 || contact == storedIn && !reordered && len(p.Nearest) <= len(stored) {
			continue
		}
		var text []byte
		if s.automatic() {
			text, _ = json.Marshal(p) // a policy is always valid JSON
		}
		if s.Copies.SetPolicy(ctx, string(text)) == nil {
			stored, storedAt, storedIn = p.Nearest, time.Now(), contact
		}
	}
}

// policyOf returns the zero policy for a node whose jobs stay in its region.
func policyOf(node replication.Member) (p policy) {
	if json.Unmarshal([]byte(node.Policy), &p) != nil {
		return policy{}
	}
	return p
}
