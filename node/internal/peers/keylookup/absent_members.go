package keylookup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The lookup of an idempotency key skips a member that is down. That of an order key must wait for it, even after it has dropped out
// of the member list, because it may be restarting with earlier jobs.

const (
	// formerTTL is how long a former member is remembered, for the nodes that have missed its departure.
	formerTTL = 10 * time.Minute
	// membersKey is the key of the stored pair that lists the members to wait for after a restart.
	membersKey = "members"
)

// Copies is the node's replication. *replication.Replicator implements it.
type Copies interface {
	Restoring() bool
	Lists(node string) bool
	TakenOver(node string) bool
}

// process describes the sender of a request or a response. It is zero if the sender does not support order keys.
type process struct {
	Started    int64 `json:"started"` // in Unix ms
	Replicates bool  `json:"replicates,omitempty"`
}

func (s *Service) process() process {
	if s.Ordered == nil {
		return process{}
	}
	return process{Started: s.started, Replicates: s.Copies != nil}
}

// contact is what a member's messages have shown.
type contact struct {
	seen    bool
	seenAt  time.Time // or else when this node learned of the member
	process process
	retired bool // the process has stopped without ordered jobs
}

// observe records a message of the peer.
func (p *peer) observe(from process, retires bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	stillRetired := p.contact.retired && p.contact.process == from
	p.contact = contact{seen: true, seenAt: time.Now(), process: from, retired: retires || stillRetired}
}

// presence is a snapshot of a peer.
type presence struct {
	contact
	health health
}

func (p *peer) presence() presence {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.former {
		return presence{p.contact, down}
	}
	return presence{p.contact, p.health}
}

// givenUp reports whether order keys no longer wait for a member.
func (s *Service) givenUp(p *peer) bool {
	at := p.presence()
	mayReplicate := s.Copies != nil && (at.process.Replicates || !at.seen)
	switch {
	case at.retired:
		return true
	case at.health < silent, mayReplicate && s.Copies.Lists(p.id):
		return false
	case mayReplicate && s.Copies.TakenOver(p.id):
		return true
	}
	return at.health >= abandoned && time.Since(at.seenAt) >= maxSilence
}

// anyAbsent reports whether order keys wait for a member that does not respond.
func (s *Service) anyAbsent() bool {
	return slices.ContainsFunc(s.known(), func(p *peer) bool { return p.presence().health != responsive && !s.givenUp(p) })
}

// known returns the other members and the former ones.
func (s *Service) known() []*peer {
	s.members()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.former, func(_ string, p *peer) bool { return time.Since(p.presence().seenAt) > formerTTL })
	return slices.AppendSeq(slices.Clone(s.list.peers), maps.Values(s.former))
}

// find returns the member or former member with an ID, or nil.
func (s *Service) find(id string) *peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.list.byID[id], s.former[id])
}

// remember adds an unknown member to the former ones.
func (s *Service) remember(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id != s.SelfID && cmp.Or(s.list.byID[id], s.former[id]) == nil {
		s.addFormer(newPeer(id))
	}
}

// addFormer adds a former member. The caller must hold s.mu.
func (s *Service) addFormer(p *peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.former, s.former[p.id] = true, p
}

// Retire reports to the peers that this node stops without ordered jobs, so that their order keys need not wait for it.
func (s *Service) Retire(ctx context.Context) {
	var sending sync.WaitGroup
	for _, p := range s.members().peers {
		if p.presence().health < silent {
			sending.Go(func() { s.post(ctx, p, request{Scope: job.ScopeShared, Retires: true}, time.Second) })
		}
	}
	sending.Wait()
}

// LoadMembers restores the members that the previous process knew. When a whole cluster restarts, its first node has no other source.
func (s *Service) LoadMembers(ctx context.Context, from store.KeyValues) error {
	pairs, err := from.ReadPairs(ctx, []byte(membersKey), []byte(membersKey+"\x00"), 1)
	for _, pair := range pairs {
		for id := range strings.FieldsSeq(string(pair.Value)) {
			s.remember(id)
		}
	}
	return err
}

// SaveMembers keeps the list for LoadMembers up to date until ctx ends.
func (s *Service) SaveMembers(ctx context.Context, to store.KeyValues) {
	var saved string
	for range ctxtime.Rounds(ctx, retryInterval) {
		ids := []string{s.SelfID}
		for _, p := range slices.DeleteFunc(s.known(), s.givenUp) {
			ids = append(ids, p.id)
		}
		slices.Sort(ids)
		list := strings.Join(ids, " ")
		if list != saved && to.WritePairs(ctx, []store.Pair{{Key: []byte(membersKey), Value: []byte(list)}}) == nil {
			saved = list
		}
	}
}
