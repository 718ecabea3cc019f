package routes

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/payload"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// movingWaiter returns a waiter on a cluster member that spills every large body, and whose intake returns the error of submit.
func movingWaiter(t *testing.T, submit func() error) *waiter {
	cfg := Config{
		Cluster: struct{ Cluster }{}, Bodies: admit.NewBodyQueue(admit.New(admit.Config{})), Payloads: payload.New(nil, 1, t.TempDir(), nil),
		Submit: func(context.Context, intake.Submission) (intake.Receipt, error) { return intake.Receipt{}, submit() },
	}
	return &waiter{service: &Service{cfg: cfg}, route: new(routing.Route), client: Client{MayMove: true}, arrived: time.Now()}
}

func TestSpilledBodyMovesAfterItsPayloadWasReleased(t *testing.T) {
	w := movingWaiter(t, func() error { return fault.New(fault.Draining, "the node is draining") })
	w.attached = true
	var released int64
	w.service.cfg.ReleaseBody = func(n int64) { released += n }
	body := bytes.Repeat([]byte("body"), 10_000)
	q := &job.Request{Body: body, Call: new(job.Call)}
	_, err := w.submit(t.Context(), intake.Submission{Request: q})
	if q.Body != nil {
		t.Fatal("the body stayed in memory")
	}
	if !w.prepareMove(t.Context(), q, err) || !bytes.Equal(q.Body, body) {
		t.Fatalf("the call cannot move, or has %d bytes", len(q.Body))
	}
	w.spilled.Release()
	Result{waiter: w}.Move(func() int { return 0 })
	if onDisk := w.service.cfg.Payloads.DiskBytes(); onDisk != 0 || released != int64(len(body)) {
		t.Errorf("%d bytes are on disk, and %d were released", onDisk, released)
	}
}

func TestKeyedCallOutlastsOnlyABriefFault(t *testing.T) {
	for name, c := range map[string]struct {
		retryAfter, lasts, wantTook time.Duration
	}{
		"the key becomes free": {time.Second, time.Second, time.Second},
		"the fault persists":   {time.Second, time.Hour, resubmitTime},
		"the store fails":      {5 * time.Second, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			w := movingWaiter(t, func() error {
				if time.Since(start) >= c.lasts {
					return nil
				}
				return &fault.Error{Kind: fault.Unavailable, RetryAfter: c.retryAfter}
			})
			_, err := w.submit(t.Context(), intake.Submission{Request: new(job.Request)})
			if took := time.Since(start); took != c.wantTook || (err == nil) != (took == c.lasts) {
				t.Errorf("%s: got %v after %v", name, err, took)
			}
		})
	}
}
