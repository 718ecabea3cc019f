package admit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
)

func TestOnlyALoneBodyMayExceedTheMemoryForItsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{now: admit.Readings{Memory: 60 * mb}}
		g := admit.New(admit.Config{Limits: admit.Limits{Memory: 128 * mb}, Sampler: m.sampler(), Collect: func() {}})
		q, began := admit.NewBodyQueue(g), time.Now()
		g.Charge(2 * mb)
		if err := q.Reserve(t.Context(), 12*mb); err != nil || time.Since(began) > 0 || g.Available() != 2*mb {
			t.Fatalf("the first body waited %v and left %d bytes (%v)", time.Since(began), g.Available(), err)
		}
		time.AfterFunc(time.Second, func() { g.Release(12 * mb) })
		if err := q.Reserve(t.Context(), mb); err != nil || time.Since(began) < time.Second {
			t.Errorf("the second body waited %v (%v)", time.Since(began), err)
		}
	})
}
