package hold

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// Add keeps an item for which Admit has returned false.
func (o *Outage[T]) Add(item T, w Work) {
	if o.held == nil {
		o.held = make(map[T]Work)
	}
	o.held[item] = w
	o.spare += w.Spare
}

// Remove undoes Add, and reports whether the item was held.
func (o *Outage[T]) Remove(item T) bool {
	w, ok := o.held[item]
	if !ok {
		return false
	}
	o.spare -= w.Spare
	if delete(o.held, item); len(o.held) == 0 {
		o.held = nil // a map never shrinks
	}
	return true
}

// Len returns the number of held items.
func (o *Outage[T]) Len() int { return len(o.held) }

// All yields the held items in any order.
func (o *Outage[T]) All() iter.Seq[T] { return maps.Keys(o.held) }

// Sorted returns the held items, the oldest first.
func (o *Outage[T]) Sorted() []T {
	return slices.SortedFunc(o.All(), func(a, b T) int { return cmp.Compare(o.held[a].Order, o.held[b].Order) })
}
