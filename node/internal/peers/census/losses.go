package census

import (
	"cmp"
	"slices"
)

// A node reports the identity of its store. When two entries of a node name different stores, the earlier one becomes a
// FormerStore of the later. Any table that has both draws that conclusion itself, so it needs no help from the node,
// whose new store knows nothing. A former store that has lost nothing is kept too, because it must outrank an earlier
// report from a peer that was away.

// maxFormerStores bounds the entry of a node that gets an empty disk at each start.
const maxFormerStores = 16

// FormerStore is the last report from a store that its node no longer has. The flags only ever become true.
type FormerStore struct {
	ID string `json:"id"`
	At int64  `json:"at"` // the version of the report
	// All is what the store held, and Uncopied the part of that without a copy.
	All      Loss `json:"all"`
	Uncopied Loss `json:"uncopied"`
	// TakenOver means that other nodes have its copies, and CopiesLost that its node has found none to restore.
	TakenOver  bool `json:"taken_over,omitempty"`
	CopiesLost bool `json:"copies_lost,omitempty"`
	Accepted   bool `json:"accepted,omitempty"` // by an operator
}

// Loss is an amount of data that a node has lost with its stores.
type Loss struct {
	Jobs        int `json:"jobs,omitempty"` // unfinished jobs and pending webhooks
	Transcripts int `json:"transcripts,omitempty"`
	// Uncounted means that there may be more, because no table has kept the counts of a store that crashed.
	Uncounted bool `json:"uncounted,omitempty"`
	// ReportedAt is the time of the latest report that the counts come from, in Unix ms.
	ReportedAt int64 `json:"-"`
}

// IsZero reports whether nothing is lost.
func (l Loss) IsZero() bool { return l.Jobs == 0 && l.Transcripts == 0 && !l.Uncounted }

// loss returns what is lost with the store, unless an operator has accepted that.
func (s FormerStore) loss() Loss {
	switch {
	case s.Accepted:
		return Loss{}
	case s.CopiesLost && !s.TakenOver:
		return s.All
	}
	return s.Uncopied
}

// Loss returns what the node has lost with its former stores, and no operator has accepted.
func (e Entry) Loss() (sum Loss) {
	for _, s := range e.Former {
		l := s.loss()
		sum.Jobs += l.Jobs
		sum.Transcripts += l.Transcripts
		sum.Uncounted = sum.Uncounted || l.Uncounted
		if !l.IsZero() && !l.Uncounted {
			sum.ReportedAt = max(sum.ReportedAt, s.At)
		}
	}
	return sum
}

func (e Entry) asFormerStore() FormerStore {
	stub := e.At == 0 // see Table.save
	return FormerStore{
		ID: e.Store, At: e.version(), TakenOver: e.Has(TakenOver),
		All:      Loss{Jobs: e.Jobs, Transcripts: e.Transcripts, Uncounted: stub},
		Uncopied: Loss{Jobs: e.Uncopied, Transcripts: e.UncopiedTranscripts, Uncounted: stub && e.Unreplicated},
	}
}

// formerStores returns the former stores of two entries of a node, the latest first. It changes neither entry's slice.
func formerStores(later, earlier Entry) (merged []FormerStore) {
	all := slices.Concat(later.Former, earlier.Former)
	if later.Store != "" && earlier.Store != "" && later.Store != earlier.Store {
		all = append(all, earlier.asFormerStore())
	}
	slices.SortFunc(all, func(a, b FormerStore) int { return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(a.ID, b.ID)) })
	for _, s := range all {
		i := slices.IndexFunc(merged, func(m FormerStore) bool { return m.ID == s.ID })
		switch {
		case s.ID == later.Store: // the node has it again
		case i < 0:
			merged = append(merged, s)
		default:
			m := &merged[i]
			m.TakenOver = m.TakenOver || s.TakenOver
			m.CopiesLost = m.CopiesLost || s.CopiesLost
			m.Accepted = m.Accepted || s.Accepted
		}
	}
	for len(merged) > maxFormerStores {
		merged = withoutLeastNeeded(merged)
	}
	return merged
}

// withoutLeastNeeded removes the oldest store that has lost nothing, or else the oldest. It keeps the latest.
func withoutLeastNeeded(stores []FormerStore) []FormerStore {
	for i := len(stores) - 1; i > 0; i-- {
		if stores[i].loss().IsZero() {
			return slices.Delete(stores, i, i+1)
		}
	}
	return stores[:len(stores)-1]
}

// WithLosses merges the entries of several tables, and returns those that have a loss, ordered by ID.
func WithLosses(entries []Entry) (found []Entry) {
	t := Table{entries: make(map[nodeName]Entry)}
	t.add(entries...)
	return slices.DeleteFunc(t.others(), func(e Entry) bool { return e.Loss().IsZero() })
}

// AcceptLoss ends the loss of a node, which may be this one, and returns it. The peers get that with the next Flush.
func (t *Table) AcceptLoss(region, id string) Loss {
	t.mu.RLock()
	e := t.entries[nodeName{region, id}]
	t.mu.RUnlock()
	loss := e.Loss()
	if loss.IsZero() {
		return loss
	}
	e.Former = slices.Clone(e.Former)
	for i := range e.Former {
		e.Former[i].Accepted = true
	}
	t.add(e)
	return loss
}

// checkRestored marks this node's previous store if its copies are gone too. Only a store's first process can tell.
func (t *Table) checkRestored() {
	e := t.member(t.ID)
	if t.newStore && len(e.Former) > 0 && !e.Former[0].CopiesLost && t.FoundNoCopies != nil && t.FoundNoCopies() {
		e.Former = slices.Clone(e.Former)
		e.Former[0].CopiesLost = true
		t.add(e)
	}
}
