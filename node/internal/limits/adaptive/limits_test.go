package adaptive_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

func TestModelCallsKeepTheirLimitBesidePlainCalls(t *testing.T) {
	var l adaptive.Limits
	now, models := time.Unix(1e9, 0), 0
	for range 200 {
		l.Plain.Start(new(congestion.Call), now)
	}
	for ; l.Plain.InFlight()+models < l.Shared(); models++ {
		l.Start(now)
	}
	if models != adaptive.Initial {
		t.Errorf("%d model calls have started", models)
	}
}
