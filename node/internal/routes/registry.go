package routes

import "sync"

// registry holds a T for each name that it was asked for. An entry outlasts a reload that removes its route, because requests in
// progress still use it. It is safe for concurrent use, and a lookup takes no lock.
type registry[T any] struct{ byName sync.Map }

// of returns the entry for a name, and adds a zero T if there is none.
func (r *registry[T]) of(name string) *T {
	entry, ok := r.byName.Load(name)
	if !ok {
		entry, _ = r.byName.LoadOrStore(name, new(T))
	}
	return entry.(*T)
}

// all iterates over the entries.
func (r *registry[T]) all(yield func(*T) bool) {
	r.byName.Range(func(_, entry any) bool { return yield(entry.(*T)) })
}
