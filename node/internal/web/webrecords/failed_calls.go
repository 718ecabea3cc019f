package webrecords

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// storeTimeout is how long the client of a failed request waits for the disk.
const storeTimeout = time.Second

// Importer stores finished jobs, and returns how many were new.
type Importer interface {
	Import(ctx context.Context, jobs []store.Handed) (int, error)
}

// failedCalls stores failed web requests for a redrive. It is safe for concurrent use.
type failedCalls struct {
	importer Importer // may be nil
	// overdue counts the writes that have outlasted storeTimeout. No other starts meanwhile, so a stalled disk collects no bodies.
	overdue atomic.Int64
}

// store writes a request as a finished job, and reports whether that has succeeded in time.
func (c *failedCalls) store(ctx context.Context, f store.Finish) bool {
	if c.importer == nil || c.overdue.Load() > 0 {
		return false
	}
	j := *f.Job
	j.Request.Web = false
	done := make(chan bool, 1)
	go func() {
		_, err := c.importer.Import(ctx, []store.Handed{{Job: &j, State: f.Next}})
		done <- err == nil
	}()
	select {
	case stored := <-done:
		return stored
	case <-time.After(storeTimeout):
	}
	c.overdue.Add(1)
	go func() {
		<-done
		c.overdue.Add(-1)
	}()
	return false
}
