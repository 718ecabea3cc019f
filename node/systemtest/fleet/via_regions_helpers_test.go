package fleet_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// steadily starts calls at a rate for a time, as ten users.
func steadily(s *fixture.Stage, rps int, d time.Duration) <-chan []*fixture.ViaCall {
	started := make(chan []*fixture.ViaCall, 1)
	go func() {
		var calls []*fixture.ViaCall
		for i := range rps * int(d.Seconds()) {
			calls = append(calls, s.StartVia("X-Aqueduct-User-Id", fmt.Sprint("user", i%10)))
			time.Sleep(time.Second/time.Duration(rps) - time.Millisecond)
		}
		started <- calls
	}()
	return started
}

// countCrossed checks that the calls have succeeded, and returns how many were served by another region.
func countCrossed(t *testing.T, calls []*fixture.ViaCall) (crossed int) {
	t.Helper()
	for _, c := range calls {
		if c.Want(t, http.StatusOK, "").ServedBy() != "" {
			crossed++
		}
	}
	return crossed
}
