package keylookup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// The lookup of an idempotency key skips a member that is down. That of an order key must wait for it, even after it has dropped out
// of the member list, because it may be restarting with earlier jobs.

// formerTTL is how long the summary of a former member is kept, for the nodes that have missed its departure.
const formerTTL = 10 * time.Minute

// Copies is the node's replication. *replication.Replicator implements it.
type Copies interface {
	Restoring() bool
	Lists(node string) bool
	TakenOver(node string) bool
}

// process describes the sender of a request or a response. It is zero if the sender does not support order keys.
type process struct {
	Started    int64 `json:"started"`              // in Unix ms
	Replicates bool  `json:"replicates,omitempty"` // to Valkey
}

func (s *Service) process() process {
	if s.Ordered == nil {
		return process{}
	}
	return process{Started: s.started, Replicates: s.Copies != nil && s.Holders == nil}
}

// contact is what a member's messages have shown.
type contact struct {
	seen    bool
	seenAt  time.Time // or else when this node learned of the member
	process process
	retired bool  // the process has stopped without ordered jobs
	clock   int64 // the member's time at seenAt, in Unix µs; 0 if it is unknown
}

// observe records a message of the peer.
func (p *peer) observe(from process, clock int64, retires bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	stillRetired := p.contact.retired && p.contact.process == from
	p.contact = contact{seen: true, seenAt: time.Now(), process: from, clock: clock, retired: retires || stillRetired}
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
func (s *Service) givenUp(p *peer) bool { return p.presence().retired || s.gone(p) }

// Gone is gone for the member with an ID.
func (s *Service) Gone(id string) bool {
	p := s.find(id)
	return p != nil && s.gone(p)
}

// gone reports whether a member is absent, and no longer expected back.
func (s *Service) gone(p *peer) bool {
	at := p.presence()
	// Valkey reports any node that it does not list as taken over.
	mayReplicate := s.Copies != nil && (s.Holders != nil || at.process.Replicates || !at.seen)
	switch {
	case at.health >= silent && s.Released != nil && s.Released(p.id):
		return true
	case at.health < silent, mayReplicate && s.Copies.Lists(p.id):
		return false
	case mayReplicate && s.Copies.TakenOver(p.id):
		return true
	}
	return at.health >= abandoned && time.Since(at.seenAt) >= maxSilence
}

// wasReplaced reports whether a member that this process has never seen was taken over or given up. Its peers stopped
// asking it long ago, but a static member list still has it.
func (s *Service) wasReplaced(p *peer) bool {
	if p.presence().seen {
		return false
	}
	return (s.Released != nil && s.Released(p.id)) || (s.Holders != nil && s.Copies.TakenOver(p.id))
}

// anyAbsent reports whether order keys wait for a member that does not respond.
func (s *Service) anyAbsent() bool {
	return slices.ContainsFunc(s.known(), func(p *peer) bool { return p.presence().health != responsive && !s.givenUp(p) })
}

// LatestClock returns the time on the fastest clock of the other members, including the absent ones, in Unix µs.
func (s *Service) LatestClock() uint64 {
	var latest int64
	for _, p := range s.known() {
		if at := p.presence(); at.clock != 0 {
			latest = max(latest, at.clock+time.Since(at.seenAt).Microseconds())
		}
	}
	return uint64(max(latest, 0))
}

// Responds reports whether a member has responded to its latest lookup or probe.
func (s *Service) Responds(id string) bool {
	p := s.find(id)
	return p != nil && p.presence().health == responsive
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

// Await makes order keys wait for members, unless those are known already.
func (s *Service) Await(ids ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		if id != s.SelfID && cmp.Or(s.list.byID[id], s.former[id]) == nil {
			s.addFormer(newPeer(id))
		}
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
			sending.Go(func() { s.post(ctx, p, request{wireKey: noKey, Retires: true}, time.Second) })
		}
	}
	sending.Wait()
}

// Awaited returns this node and the members that order keys wait for. The next process passes them to Await, because the first node of
// a restarting cluster has no other source.
func (s *Service) Awaited() []string {
	ids := []string{s.SelfID}
	for _, p := range slices.DeleteFunc(s.known(), s.givenUp) {
		ids = append(ids, p.id)
	}
	slices.Sort(ids)
	return ids
}
