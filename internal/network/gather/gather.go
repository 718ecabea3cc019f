// Package gather groups the work that is ready at the same moment, without a timer.
//
// The goroutine that opens a group lets the others run until none adds to it. On a node with an idle core that takes no time, so
// groups grow only as CPU time becomes scarce.
package gather

import (
	"runtime"
	"sync"
)

// MaxItems is the size of a full group.
const MaxItems = 64

// Groups holds the open group of each key. The zero value is ready for concurrent use.
type Groups[K comparable, T any] struct {
	mu   sync.Mutex // guards open and its groups
	open map[K]*[]T
}

// Join adds an item to the open group of a key. The caller that has opened the group gets all of its items, and the others get nil.
func (g *Groups[K, T]) Join(key K, item T) []T {
	group, opened := g.add(key, item)
	if !opened {
		return nil
	}
	size := 1
	While(func() (grew bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if grew, size = len(*group) > size, len(*group); !grew && g.open[key] == group {
			delete(g.open, key)
		}
		return grew
	})
	return *group
}

func (g *Groups[K, T]) add(key K, item T) (group *[]T, opened bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = make(map[K]*[]T)
	}
	if group = g.open[key]; group == nil {
		group = new([]T)
		g.open[key] = group
	}
	if *group = append(*group, item); len(*group) == MaxItems {
		delete(g.open, key)
	}
	return group, len(*group) == 1
}

// While lets the goroutines that are ready run, and does so again as long as grew reports that they have added work.
func While(grew func() bool) {
	for runtime.Gosched(); grew(); {
		runtime.Gosched()
	}
}
