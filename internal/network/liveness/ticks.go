package liveness

import (
	"context"
	"iter"
	"runtime"
	"time"
)

// Tick is the resolution with which silence is measured.
const Tick = 250 * time.Millisecond

// Ticks yields at each Tick until ctx ends, and reports whether the tick ran on time.
//
// Silence is counted in such ticks, not on the clock. A node that is paused or starved of CPU cannot read the responses to its probes,
// and must not blame other nodes for that.
func Ticks(ctx context.Context) iter.Seq[bool] {
	return func(yield func(onTime bool) bool) {
		ticker := time.NewTicker(Tick)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case scheduled := <-ticker.C:
				runtime.Gosched() // A timer skips the run queue, in which the probes wait.
				if !yield(time.Since(scheduled) < Tick/2) {
					return
				}
			}
		}
	}
}
