package pebblestore_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// A reader that looks for the final record under the old expiry must not report a delivery that was never attempted.
func TestReadDuringAnExtensionOfTheExpiry(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	s, ctx := openMem(t, pebblestore.Options{FailedTTL: time.Hour, FlushInterval: time.Second}), t.Context()
	defer s.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for n := range int64(300) {
		j := benchJob(n)
		_, err := s.Insert(ctx, j, store.Default)
		check(err)
		ended, _ := job.State{}.Finish(job.End{Status: job.Completed, At: j.CreatedAt})
		e, err := s.Finish(ctx, store.Finish{Job: j, Next: ended})
		check(err)
		check(s.Postpone(ctx, e, job.Webhook{State: job.WebhookPending, Attempts: 1, DueAt: j.Deadline}))
		settled := make(chan error, 1)
		go func() { settled <- s.Settle(ctx, j.ID, job.Webhook{State: job.WebhookFailed, Attempts: 2}) }()
		for len(settled) == 0 {
			if got, err := s.Get(ctx, j.ID); err != nil || got.Webhook.Attempts == 0 {
				t.Fatalf("the delivery is %+v, %v", got.Webhook, err)
			}
		}
		check(<-settled)
	}
}
