package jobmetrics

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"
)

const (
	// maxLabelValues is how many targets, and how many tenants, get series of their own.
	maxLabelValues = 1000
	// overflowLabel is the label value that all later targets or tenants share.
	overflowLabel = "other"
)

// labelCache maps the first maxLabelValues names to series of their own, and every later name to the series of overflowLabel.
// A name keeps its series until deleteFunc frees them for another name. Reads take no lock.
type labelCache[T any] struct {
	create   func(label string) *T
	overflow func() *T

	mu     sync.Mutex                    // serializes writers
	byName atomic.Pointer[map[string]*T] // copied on write
}

func newLabelCache[T any](create func(label string) *T) *labelCache[T] {
	c := &labelCache[T]{create: create, overflow: sync.OnceValue(func() *T { return create(overflowLabel) })}
	c.byName.Store(&map[string]*T{})
	return c
}

func (c *labelCache[T]) get(name string) *T {
	if series := c.find(name); series != nil {
		return series
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if series := c.find(name); series != nil {
		return series
	}
	name = strings.Clone(name) // a target is a substring of a job's URL, which must not stay in memory
	series, next := c.create(labelValue(name)), maps.Clone(*c.byName.Load())
	next[name] = series
	c.byName.Store(&next)
	return series
}

// deleteFunc removes the names for which del returns true.
func (c *labelCache[T]) deleteFunc(del func(name string, series *T) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := maps.Clone(*c.byName.Load())
	maps.DeleteFunc(next, del)
	c.byName.Store(&next)
}

// labelValue replaces control characters and invalid UTF-8 with U+FFFD. The text format escapes only the line feed.
func labelValue(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control) {
			return unicode.ReplacementChar
		}
		return r
	}, name)
}

// find returns nil if the name is new and the cache has room for it.
func (c *labelCache[T]) find(name string) *T {
	byName := *c.byName.Load()
	series := byName[name]
	if series == nil && len(byName) >= maxLabelValues {
		return c.overflow()
	}
	return series
}

// own returns the series of all names except those that overflowed. The caller must not modify the map.
func (c *labelCache[T]) own() map[string]*T { return *c.byName.Load() }
