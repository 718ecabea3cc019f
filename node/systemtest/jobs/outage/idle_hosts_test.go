package outage_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// hasSeries reports whether any of the node's metrics names a server.
func hasSeries(s *fixture.Stage, server *nodetest.Server) bool {
	s.Ask(http.MethodGet, "/metrics", "") // the scrape that deletes a series may still show it
	_, metrics := s.Ask(http.MethodGet, "/metrics", "")
	return strings.Contains(metrics, server.Machine.Name())
}

func TestIdleHostLosesItsSeriesAndIsStillAwaited(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		for _, want := range []bool{true, false} {
			time.Sleep(35 * time.Minute)
			if hasSeries(s, s.Target) != want || hasSeries(s, s.Receiver.Server) != want {
				t.Fatalf("the hosts have series: want %v", want)
			}
		}
		endTarget, endReceiver := badGateway(s.Target), badGateway(s.Receiver.Server)
		ids := submit(s, 6, 2)
		time.Sleep(2 * time.Minute)
		endTarget()
		time.Sleep(20 * time.Minute)
		endReceiver()
		wantDelivered(t, s, ids)
	})
}

func TestIdleHostKeepsItsPauseAndOverride(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override(http.MethodPut, "/targets/target.test/limits", `{"rps":0.1}`)
		s.Override(http.MethodPost, "/targets/target.test/pause", "")
		time.Sleep(2 * time.Hour)
		before := s.Calls()
		ids := submit(s, 10, 1)
		if time.Sleep(time.Minute); s.Calls() != before {
			t.Errorf("%d jobs ran during the pause", s.Calls()-before)
		}
		s.Override(http.MethodPost, "/targets/target.test/resume", "")
		if time.Sleep(25 * time.Second); s.Calls()-before != 3 {
			t.Errorf("%d jobs ran in 25 s, want 3", s.Calls()-before)
		}
		wantDelivered(t, s, ids)
	})
}
