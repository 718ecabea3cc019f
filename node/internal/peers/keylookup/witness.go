package keylookup

import (
	"context"
	"slices"
	"time"
)

// witnessCount is how many members learn of a new tenant at once. The others learn of it with their next probe. Until then, a member
// that gets a key of the tenant finds its holders at the same witnesses.
const witnessCount = 3

// witnessReport is what a witness knows about a tenant.
type witnessReport struct {
	// Holders lists the IDs of the members whose summaries have the tenant.
	Holders []string `json:"holders,omitempty"`
	// Unsure lists the IDs of the other members of whose summaries the witness has no valid copy.
	Unsure []string `json:"unsure,omitempty"`
}

// witnessesOf returns the witnesses of a tenant, without this node. Members with the same list choose the same ones.
func (m *memberList) witnessesOf(t tenant) (witnesses []*peer) {
	size := uint64(len(m.sorted))
	for i := range min(witnessCount, size) {
		if p := m.byID[m.sorted[(uint64(t)%size+i)%size]]; p != nil {
			witnesses = append(witnesses, p)
		}
	}
	return witnesses
}

// report returns what this node knows about a tenant at the members other than asker.
func (m *memberList) report(t tenant, asker *peer, now time.Time) *witnessReport {
	var r witnessReport
	for _, p := range m.peers {
		switch has, valid := p.copyHas(t, now); {
		case p == asker:
		case has:
			r.Holders = append(r.Holders, p.id)
		case !valid:
			r.Unsure = append(r.Unsure, p.id)
		}
	}
	return &r
}

// witnessesNow returns the witnesses of a tenant while all peers respond and agree on the member list. Otherwise every peer is a
// witness, because a holder that is silent now may have announced the tenant to the witnesses of another list.
func (m *memberList) witnessesNow(t tenant, now time.Time) []*peer {
	if slices.ContainsFunc(m.peers, func(p *peer) bool { return !p.agreesOn(m, now) }) {
		return m.peers
	}
	return m.witnessesOf(t)
}

// split divides the peers into those that must get the first lookup of a new tenant, and those that can rely on its witnesses.
func (m *memberList) split(l lookup) (first, rest []*peer) {
	if len(l.witnesses) == len(m.peers) {
		return m.peers, nil
	}
	for _, p := range m.peers {
		if slices.Contains(l.witnesses, p) || p.canHold(l.tenant) {
			first = append(first, p)
		} else {
			rest = append(rest, p)
		}
	}
	return first, rest
}

// askAboutNewTenant announces a tenant with the lookup of one of its keys. It asks the tenant's witnesses first, and then the
// members that they name. If a witness fails, it asks all peers.
func (s *Service) askAboutNewTenant(ctx context.Context, l lookup) round {
	m := s.members()
	l.announce, l.witnesses, l.digest = true, m.witnessesNow(l.tenant, time.Now()), m.digest
	first, rest := m.split(l)
	got := s.ask(ctx, l, first)

	var holders, unsure []string
	for _, r := range got.reports {
		holders, unsure = append(holders, r.Holders...), append(unsure, r.Unsure...)
	}
	witnessFailed := len(got.reports) < len(l.witnesses)
	var second []*peer
	for _, p := range m.peers {
		switch {
		case slices.Contains(got.responded, p):
		case slices.Contains(holders, p.id):
			p.addTenants(l.tenant)
			second = append(second, p)
		case (witnessFailed || slices.Contains(unsure, p.id)) && slices.Contains(rest, p):
			second = append(second, p)
		}
	}
	l.witnesses = nil
	got.merge(s.ask(ctx, l, second))

	if len(got.responded) == len(first)+len(second) {
		s.summary.markAnnounced(l.tenant)
	}
	return got
}
