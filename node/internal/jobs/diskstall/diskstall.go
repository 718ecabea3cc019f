// Package diskstall distinguishes a disk that has stopped from a busy disk and from a process that gets no CPU time.
package diskstall

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// Interval is the time between two observations.
	Interval = time.Second
	// MinLimit is the shortest time after which a disk counts as stalled.
	MinLimit = 5 * time.Second
)

// Detector reports a stall once a single operation has outlasted Limit. A busy disk completes its operations, however many wait.
// The Detector counts observations instead of time, so a period in which the process did not run counts as one Interval.
type Detector struct {
	Limit time.Duration

	since   time.Time     // the first observation of the oldest operation
	watched time.Duration // Interval times its later observations
}

// Observe takes the age of the oldest operation in progress, or 0, and reports whether the disk has stalled.
func (d *Detector) Observe(age time.Duration, now time.Time) bool {
	if age < now.Sub(d.since) {
		d.since, d.watched = now, 0
	} else {
		d.watched += Interval
	}
	return d.watched >= max(d.Limit, MinLimit)
}

// backgroundSyncGrace is how long a busy disk may take for a sync that no call waits for.
const backgroundSyncGrace = time.Minute

// Store reports the ages of its oldest unfinished write and sync, without blocking.
type Store interface {
	WriteLag() (write, sync time.Duration)
}

// Watcher applies a Detector to a store.
type Watcher struct {
	Store Store
	Limit time.Duration
	// SyncsInBackground is true if no call waits for a sync.
	SyncsInBackground bool
	// Probe blocks on a frozen file system. It is needed because an idle store has no write to time.
	Probe func()
	// Report gets each observation. lags is true if a write has lasted for about Limit.
	Report func(lags, stalled bool)
}

// Run observes the disk until ctx ends.
func (w Watcher) Run(ctx context.Context) error {
	detector := Detector{Limit: w.Limit}
	var probingSince atomic.Pointer[time.Time]
	ctxtime.Every(ctx, Interval, func(context.Context) {
		now := time.Now()
		write, sync := w.Store.WriteLag()
		if w.SyncsInBackground {
			sync -= backgroundSyncGrace
		}
		if since := probingSince.Load(); since != nil {
			write = max(write, now.Sub(*since))
		} else {
			probingSince.Store(&now)
			go func() { // a shutdown must not wait for it
				w.Probe()
				probingSince.Store(nil)
			}()
		}
		age := max(write, sync)
		w.Report(age.Round(Interval/10) >= max(w.Limit, Interval), detector.Observe(age, now))
	})
	return nil
}
