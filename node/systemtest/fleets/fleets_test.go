package fleets

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The seeds must be cheap, and need neither workaround of virtual_time_test.go: no Valkey, and no stalled disk.
func TestSeedsKeepThePromises(t *testing.T) {
	for _, seed := range []uint64{107, 145, 217} {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := &world{plan: must(newPlan(spec{Seed: seed})), dir: t.TempDir()}
			t.Log("make bench-fleets", w.spec)
			if w.hasValkey() || faultList(w.faults).include(stall) {
				t.Fatal("this seed needs the build tag fleets; choose another")
			}
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				w.fleet = f
				t.Cleanup(w.stopBackends)
				for _, broken := range w.play(t.Context()).broken() {
					t.Error(broken.Kind, broken.Evidence)
				}
			})
		})
	}
}

func TestEverySeedDrawsAValidPlan(t *testing.T) {
	for seed := range uint64(500) {
		if _, err := newPlan(spec{Seed: seed}); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}
