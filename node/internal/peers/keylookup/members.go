package keylookup

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
)

// memberList is an immutable list of the cluster's members. Any change replaces it, so its address identifies a period without
// changes.
type memberList struct {
	peerIDs []string // as Peers.PeerIDs returned them
	peers   []*peer
	byID    map[string]*peer
	// sorted has the IDs of all members, including this node. digest is their hash, and never 0.
	sorted []string
	digest uint64
}

// members returns the current list. A member that returns starts without state.
func (s *Service) members() *memberList {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.Peers.PeerIDs()
	if s.list.digest != 0 && slices.Equal(ids, s.list.peerIDs) {
		return s.list
	}
	next := &memberList{peerIDs: ids, byID: make(map[string]*peer, len(ids)), sorted: append([]string{s.SelfID}, ids...)}
	for _, id := range ids {
		p := s.list.byID[id]
		if p == nil {
			p = newPeer(id)
			delete(s.former, id)
		}
		next.peers, next.byID[id] = append(next.peers, p), p
	}
	slices.Sort(next.sorted)
	sum := sha256.Sum256([]byte(strings.Join(next.sorted, ","))) // an ID has no comma
	next.digest = binary.BigEndian.Uint64(sum[:]) | 1
	for _, p := range s.list.peers {
		if next.byID[p.id] == nil {
			s.addFormer(p)
		}
	}
	s.list = next
	return next
}
