package cluster

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
)

// SharedKey returns the routing key of a job whose idempotency key is shared by all tenants. Every other job is routed by its
// tenant's user ID. A user ID contains no NUL byte, so the two kinds of key cannot collide.
func SharedKey(idempotentKey string) string { return "shared\x00" + idempotentKey }

// Rank returns the active members in order of preference as the owner of key, best first.
//
// It uses rendezvous hashing. Each member's score derives from the SHA-256 of its ID, ":" and the key, and the highest score
// wins. When a member leaves, only its own keys move.
//
// If all weights are equal, the score is the hash itself, in the order of its hexadecimal form, as the protocol requires.
// Otherwise the score is w/-ln(u), where u is the hash as a fraction of its range (Schindelhauer and Schomaker, "Weighted
// Distributed Hash Tables", 2005). Each member then ranks first for a share of the keys that is proportional to its weight, and
// changing a weight moves keys only to or from that member. Both formulas order two members of equal weight the same way.
func Rank(members []Member, key string) []Member {
	list := scores(members, key)
	slices.SortFunc(list, func(a, b score) int { return a.compare(&b) })
	ranked := make([]Member, len(list))
	for i, s := range list {
		ranked[i] = members[s.index]
	}
	return ranked
}

// topRanked returns the index of the member that Rank puts first, or -1 if no member is active.
func topRanked(members []Member, key string) int {
	list := scores(members, key)
	if len(list) == 0 {
		return -1
	}
	return slices.MinFunc(list, func(a, b score) int { return a.compare(&b) }).index
}

// score is one member's rendezvous score for a key.
type score struct {
	weighted float64 // 0 if all weights are equal
	hash     [sha256.Size]byte
	id       string
	index    int // index of the member
}

// compare is negative if a ranks before b.
func (a *score) compare(b *score) int {
	return cmp.Or(cmp.Compare(b.weighted, a.weighted), bytes.Compare(b.hash[:], a.hash[:]), cmp.Compare(a.id, b.id))
}

func scores(members []Member, key string) []score {
	list := make([]score, 0, len(members))
	buf := make([]byte, 0, maxID+1+len(key))
	weighted := false
	for i, m := range members {
		if m.State != Active {
			continue
		}
		buf = append(append(append(buf[:0], m.ID...), ':'), key...)
		list = append(list, score{hash: sha256.Sum256(buf), id: m.ID, index: i})
		weighted = weighted || m.Weight() != members[list[0].index].Weight()
	}
	if weighted {
		for i := range list {
			s := &list[i]
			s.weighted = float64(members[s.index].Weight()) / -math.Log(fraction(s.hash))
		}
	}
	return list
}

// fraction maps a hash to a number strictly between 0 and 1.
func fraction(hash [sha256.Size]byte) float64 {
	const bits = 52 // so that adding a half is exact
	return (float64(binary.BigEndian.Uint64(hash[:])>>(64-bits)) + 0.5) / (1 << bits)
}
