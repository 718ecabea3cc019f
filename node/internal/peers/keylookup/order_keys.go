package keylookup

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxOrderRounds bounds a search whose rounds keep showing a holder that has not responded.
const maxOrderRounds = 3

// ErrAbsent is wrapped by the fault of FindOrdered.
var ErrAbsent = errors.New("a member has not reported its ordered jobs")

// OrderQuery asks for the unfinished jobs of an order key.
type OrderQuery struct {
	Key job.OrderHash `json:"key"`
	// Next is the job that the sender is about to release, or zero. The search ends once it has found an earlier one.
	Next ordering.Position `json:"next,omitzero"`
	// WithoutValkey means that the sender cannot read the copies, so every member must have restored its own.
	WithoutValkey bool `json:"without_valkey,omitempty"`
}

// orderReport is a member's response to an OrderQuery.
type orderReport struct {
	ordering.Part
	// Incomplete means that the member may have more jobs of the key.
	Incomplete bool `json:"incomplete,omitempty"`
	// CanHold says which other members can have such jobs. It omits those of which the member has no summary.
	CanHold map[string]bool `json:"can_hold,omitempty"`
}

// orderTenant returns the entry of an order key in a summary. It is not the user's, so an absent member delays only its own keys.
func orderTenant(key job.OrderHash) tenant { return tenant(binary.BigEndian.Uint64(key[:])) }

// appendTenants appends the entries that a stored job needs in the summary.
func appendTenants(to []tenant, j *job.Job, state *job.State) []tenant {
	if j.Request.Ordered() && !state.Phase().Ended() {
		to = append(to, orderTenant(j.Request.OrderHash()))
	}
	return append(to, tenantOf(j.Request.Key()))
}

// FindOrdered returns the peers' unfinished jobs of an order key. It returns a fault if a member that can have some is absent.
func (s *Service) FindOrdered(ctx context.Context, q OrderQuery) (found ordering.Part, _ error) {
	l := lookup{key: job.Key{Scope: job.ScopeShared}, order: &q, tenant: orderTenant(q.Key), deadline: time.Now().Add(lookupTimeout)}
	l.announce = s.summary.add(l.tenant)
	for n := 1; ; n++ {
		m := s.members()
		l.announce = l.announce || q.WithoutValkey || s.anyAbsent()
		got := s.ask(ctx, l, m.peers)
		found.Jobs = 0 // each round counts the same jobs
		for _, r := range got.orders {
			found.Add(r.Part)
		}
		if len(got.responded) == len(m.peers) {
			s.summary.markAnnounced(l.tenant)
		}
		// A job may have moved to a peer that had responded, from one that had yet to respond.
		mayHaveMoved := found.MayMove || got.leaving
		complete := n > 1 || !mayHaveMoved
		switch missing := s.missingHolder(l.tenant, got); {
		case found.First.Before(q.Next), missing == "" && complete:
			return found, nil
		case n == maxOrderRounds:
			return found, fmt.Errorf("%w: %w", ErrAbsent,
				unavailable("node "+missing+" may have earlier jobs with this order_key, and is unavailable"))
		}
		l.announce = got.leaving
	}
}

// OrderChanges is the ordering.Feed of the members.
func (s *Service) OrderChanges(ctx context.Context, from ordering.Cursor) (got ordering.Changes) {
	body, _ := json.Marshal(request{wireKey: noKey, ChangesFrom: from.Next}) // every field can be encoded
	if text, err := s.Peers.Post(ctx, from.Node, Path, body); err != nil || json.Unmarshal(text, &got) != nil {
		return ordering.Changes{}
	}
	return got
}

func unavailable(detail string) error {
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
}

// missingHolder returns the ID of a member that can hold an order key and has not reported its jobs in a round, or "". It also goes by
// the other members' copies of its summary, because this node may have missed an announcement, or started after the member stopped.
func (s *Service) missingHolder(t tenant, got round) string {
	reported := make(map[string]bool)
	for _, r := range got.orders {
		for id, holds := range r.CanHold {
			reported[id] = reported[id] || holds
			if holds {
				s.Await(id)
			}
		}
	}
	for _, p := range s.known() {
		if slices.Contains(got.responded, p) || s.givenUp(p) {
			continue
		}
		holds, hasReport := reported[p.id]
		if holds && !p.canHold(t) {
			p.addTenants(t)
		}
		if p.hasCopy() || !hasReport {
			holds = p.canHold(t)
		}
		if holds {
			return p.id
		}
	}
	return got.incomplete
}

// reportOrdered serves a peer's OrderQuery.
func (s *Service) reportOrdered(ctx context.Context, q *OrderQuery) *orderReport {
	restoring := s.restoring() || (q.WithoutValkey && s.Copies != nil && s.Copies.Restoring())
	held := s.Held != nil && s.Held.HoldsOrder(q.Key)
	part, err := s.Ordered(ctx, q.Key, q.Next.Seq)
	r := &orderReport{Part: part, Incomplete: restoring || held || err != nil, CanHold: make(map[string]bool)}
	for _, p := range s.known() {
		if s.givenUp(p) {
			r.CanHold[p.id] = false
		} else if p.hasCopy() {
			r.CanHold[p.id] = p.canHold(orderTenant(q.Key))
		}
	}
	return r
}
