// Package stopwatch times an operation that may never return.
package stopwatch

import (
	"sync/atomic"
	"time"
)

// Watch times one operation at a time. Any goroutine may read it.
type Watch struct{ since atomic.Int64 }

// Start marks the start of an operation.
func (w *Watch) Start() { w.since.Store(time.Now().UnixNano()) }

// Stop marks its end.
func (w *Watch) Stop() { w.since.Store(0) }

// Elapsed returns the age of the operation in progress, or 0.
func (w *Watch) Elapsed() time.Duration {
	if since := w.since.Load(); since != 0 {
		return time.Since(time.Unix(0, since))
	}
	return 0
}
