package routes

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// reportTiming passes the times of a request whose wait is over to the access log. The attempt of a stream is still running then.
func (w *waiter) reportTiming(ctx context.Context) {
	entry := accesslog.EntryOf(ctx)
	if entry == nil {
		return
	}
	wait := w.timingAt(time.Now()).Wait
	entry.Timing = func() accesslog.Timing {
		t := w.timingAt(time.Now())
		t.Wait, t.TimedOut = wait, w.timedOut()
		return t
	}
}

// timedOut reports whether the node's timeout has ended the latest attempt.
func (w *waiter) timedOut() bool {
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	failure, ok := errors.AsType[*TargetError](w.progress.failure)
	return ok && failure.Class == job.Timeout
}

func (w *waiter) timingAt(now time.Time) accesslog.Timing {
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	t := accesslog.Timing{AtBackend: w.atBackend, Backend: w.member}
	if !w.began.IsZero() {
		t.AtBackend += now.Sub(w.began)
	}
	if w.route.Pool == "" && t.AtBackend > 0 {
		t.Backend = w.lane.Host()
	}
	t.Wait = now.Sub(w.arrived) - t.AtBackend
	return t
}
