package hold

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"
)

// Add keeps an item for which Admit has returned false.
func (o *Outage[T]) Add(item T, w Work) {
	if o.held == nil {
		o.held, o.turns = make(map[T]Work), make(map[uint64]time.Time)
	}
	o.held[item], o.bytes = w, o.bytes+w.Bytes
	if r := o.failing[w.ID]; r != nil {
		r.held = true
	}
}

// Remove undoes Add, and reports whether the item was held.
func (o *Outage[T]) Remove(item T) bool {
	w, ok := o.held[item]
	o.bytes -= w.Bytes
	if delete(o.held, item); ok && len(o.held) == 0 {
		o.held, o.turns = nil, nil // a map never shrinks
	}
	return ok
}

// Len returns the number of held items.
func (o *Outage[T]) Len() int { return len(o.held) }

// MeanBytes returns the average size of the held work.
func (o *Outage[T]) MeanBytes() int64 { return o.bytes / int64(max(len(o.held), 1)) }

// All yields the held items in any order.
func (o *Outage[T]) All() iter.Seq[T] { return maps.Keys(o.held) }

// PeriodOf returns the hold for which a job waits, or zero.
func (o *Outage[T]) PeriodOf(id [16]byte, now time.Time) (p Period) {
	if r := o.failing[id]; r != nil {
		_, p = o.awaited(r.path, r, now)
	} else if o.Holds(now) {
		p = o.periodOf(&o.host)
	}
	return p
}

// HasHeld reports whether work has been held since a failure.
func (o *Outage[T]) HasHeld(id [16]byte) bool { return o.failing[id] != nil && o.failing[id].held }

// IsDown reports whether a path is down. One that has not failed may work, although its host has only had failures for a while.
func (o *Outage[T]) IsDown(path uint64, now time.Time) bool {
	s := o.paths[path]
	hasFailed := s != nil && !s.failedAt.IsZero()
	return o.holds(s, now) || o.Holds(now) && (hasFailed || o.host.last.Failure.Unsent())
}

// countPartial adds a held item to o.partial if its path is down.
func (o *Outage[T]) countPartial(w *Work, now time.Time) {
	path, count := o.paths[w.Path], o.partial.Partial
	if !o.holds(path, now) {
		return
	}
	if count == 0 || path.since.Before(o.partial.Since) {
		o.partial = o.periodOf(path)
	}
	o.partial.Partial = count + 1
}

func (o *Outage[T]) sorted(items []T) []T {
	slices.SortFunc(items, func(a, b T) int { return cmp.Compare(o.held[a].Order, o.held[b].Order) })
	return items
}
