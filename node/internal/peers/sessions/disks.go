package sessions

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
)

// Nodes change from their disks to Valkey one at a time. Meanwhile, a node with Valkey treats those that still have
// transcripts on a disk as nodes without Valkey do: it searches them, reads their lists and waits for an absent one. It
// also reports the transcripts in Valkey to their searches.

// diskMembers returns the other members that have transcripts on a disk, although this node uses Valkey.
func (s *Service) diskMembers() (members []string) {
	if s.OnDisks != nil {
		members, _ = s.OnDisks()
	}
	return members
}

// diskRegions is diskMembers for the other regions.
func (s *Service) diskRegions() (regions []string) {
	if s.OnDisks != nil {
		_, regions = s.OnDisks()
	}
	return regions
}

// hasOnlyValkey reports whether no other member can have a transcript that this node's store lacks.
func (s *Service) hasOnlyValkey() bool { return s.shared() && len(s.diskMembers()) == 0 }

// hasOwnStore reports whether a member or a regionPlace can have a transcript that this node's store lacks.
func (s *Service) hasOwnStore(place string) bool {
	if region, isRegion := strings.CutPrefix(place, membership.RegionSeparator); isRegion {
		return slices.Contains(s.regionIDs(), region)
	}
	return !s.shared() || slices.Contains(s.diskMembers(), place)
}

// isOwn reports whether a copy is the one in this node's store, which has an epoch.
func (s *Service) isOwn(c located, epoch uint64) bool {
	switch {
	case c.member == s.NodeID:
		return true
	case c.region != "": // some of its nodes may use this Valkey already
		return c.Epoch == epoch && slices.Contains(s.diskRegions(), c.region)
	}
	return c.Epoch == epoch && s.shared()
}
