package placement

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestOrderedCallStaysInItsRegion(t *testing.T) {
	for orderKey, want := range map[string]bool{"": true, "key": false} {
		if got := MayCross(&job.Request{Route: "api", PoolID: "api", OrderKey: orderKey}); got != want {
			t.Errorf("with the order key %q, MayCross is %t", orderKey, got)
		}
	}
}
