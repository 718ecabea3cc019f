package lifecycle

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// A shutdown ends within its timeout even if every step hangs, and the store still gets its share of the time.
func TestShutdownStaysWithinItsTimeout(t *testing.T) {
	for _, limit := range []time.Duration{time.Second, 4 * time.Second, 30 * time.Second, time.Hour} {
		for _, grace := range []time.Duration{0, limit} {
			synctest.Test(t, func(t *testing.T) {
				start, never := time.Now(), make(chan struct{})
				defer synctest.Wait()
				defer close(never)
				hangs := step{"hangs", func() error { <-never; return nil }}
				plan := newDeadlines(start, limit, grace)
				if grace > 0 && plan.work.Sub(start) < limit/2 || plan.work.Before(start) {
					t.Errorf("of %v, work has %v", limit, plan.work.Sub(start))
				}
				cleanup := plan.store.Sub(plan.work)
				if plan.abort.Sub(plan.work) < cleanup/2 || plan.servers.Sub(plan.abort) < cleanup/10 || plan.features.Sub(plan.servers) < cleanup/5 {
					t.Errorf("of %v, a phase is too short: %+v", limit, plan)
				}
				if plan.store.Sub(plan.late) < cleanup/10 || plan.late.Before(plan.features) {
					t.Errorf("of %v, late attempts leave the store too little: %+v", limit, plan)
				}
				time.Sleep(time.Until(plan.work))
				log := slog.New(slog.DiscardHandler)
				for _, end := range []time.Time{plan.abort, plan.servers, plan.features} {
					if err := runPhase(end, log, hangs, hangs, hangs); err != nil {
						t.Error(err)
					}
				}
				closes := time.Now()
				if err := runPhase(plan.store, log, hangs); err != nil {
					t.Error(err)
				}
				if took := time.Since(start); took > limit {
					t.Errorf("a stop that may take %v took %v", limit, took)
				}
				if took := time.Since(closes); took < min(cleanupTime, limit/2)/5 {
					t.Errorf("of %v, the store has %v", limit, took)
				}
			})
		}
	}
}
