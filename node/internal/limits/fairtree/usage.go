package fairtree

import (
	"math"
	"time"
)

// fadeTime is the time in which usage fades to about a third.
const fadeTime = 10 * time.Second

// clock counts units of fadeTime. It slows down while calls wait, so that usage outlasts a few rounds however slow the target is.
type clock struct {
	now     float64
	updated time.Time
}

// advance moves the clock for a call that starts while the given number of accounts wait.
func (c *clock) advance(now time.Time, waiting int) {
	const leastCalls, leastRounds = 32, 4
	step := max(float64(now.Sub(c.updated))/float64(fadeTime), 0)
	if waiting > 0 {
		step = min(step, 1/float64(leastCalls+leastRounds*waiting))
	}
	c.now, c.updated = c.now+min(step, 64), now
}

// usage is a sum of seconds whose terms fade. All sums fade alike, so their order changes only with add.
type usage struct{ sum, at float64 }

func (u usage) value(now float64) float64 { return u.sum * math.Exp(u.at-now) }

func (u *usage) add(seconds, now float64) { u.sum, u.at = max(u.value(now)+seconds, 0), now }

// key sorts like value at any time.
func (u usage) key() float64 { return math.Log(u.sum) + u.at }

// generationSize bounds a generation of recent.
const generationSize = 1 << 14

// recent remembers at least the last generationSize keys that were used, and at most twice as many.
type recent[V any] struct{ current, previous map[uint64]V }

func (r *recent[V]) get(key uint64) (V, bool) {
	v, ok := r.current[key]
	if !ok {
		if v, ok = r.previous[key]; ok {
			r.put(key, v)
		}
	}
	return v, ok
}

func (r *recent[V]) put(key uint64, v V) {
	if r.current == nil || len(r.current) >= generationSize {
		r.previous, r.current = r.current, make(map[uint64]V)
	}
	r.current[key] = v
}
