package admit_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
)

func TestBodyWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{now: admit.Readings{Memory: 390 * mb}}
		g := admit.New(admit.Config{
			Limits: admit.Limits{Memory: 400 * mb}, Sampler: m.sampler(), Collect: func() { m.set(admit.Readings{Memory: 80 * mb}) },
		})
		q := admit.NewBodyQueue(g)
		reserve := func(bytes int64, want time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			err := q.Reserve(ctx, bytes)
			if took := time.Since(began); (took - want).Abs() > time.Second/10 {
				t.Errorf("%d bytes waited %v, want %v", bytes, took, want)
			}
			return err
		}
		if err := reserve(32*mb, time.Second); err != nil {
			t.Errorf("after the garbage was collected: %v", err)
		}
		time.AfterFunc(5*time.Second, func() { g.Release(32 * mb) })
		if err := reserve(32*mb, 5*time.Second); err != nil {
			t.Errorf("after the first body was released: %v", err)
		}
		if err := reserve(32*mb, time.Minute); !fault.Is(err, fault.Overloaded) {
			t.Errorf("at the end of the wait: %v", err)
		}
		if err := reserve(51*mb, 0); !fault.Is(err, fault.TooLarge) {
			t.Errorf("above the share of bodies: %v", err)
		}
		if got := g.View().MemoryReservedMB; got != 32 {
			t.Errorf("%d MB are reserved", got)
		}
	})
}
