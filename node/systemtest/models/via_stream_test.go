package models_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func routeToStream(c *node.Config) { c.Routes = map[string]node.Route{"api": {URL: "http://llm.test"}} }

// A reservation would make the long streams of a busy node wait for each other.
func TestViaStreamReservesNoMemoryForItsStoredStart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		event := "data: " + strings.Repeat("x", 10_000) + "\n\n"
		defer fixture.StartServer(t, s.Fleet, "llm.test", fixture.StreamEvents(event, 20, time.Second))()
		call := s.StartVia()
		time.Sleep(15 * time.Second)
		if reserved := s.Node.Gauge("aquifer_large_bodies_bytes"); reserved != 0 {
			t.Errorf("%v bytes are reserved", reserved)
		}
		all := strings.Repeat(event, 20)
		if stored := s.Get(call.Want(t, http.StatusOK, all).ID()).Result.Body; stored != all[:64<<10] {
			t.Errorf("%d bytes are stored", len(stored))
		}
	}, routeToStream)
}

func TestViaStreamOutlastsPausesLongerThanTheWriteTimeout(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const event = "data: x\n\n"
		defer fixture.StartServer(t, s.Fleet, "llm.test", fixture.StreamEvents(event, 3, 15*time.Second))()
		s.StartVia().Want(t, http.StatusOK, strings.Repeat(event, 3))
	}, routeToStream)
}
