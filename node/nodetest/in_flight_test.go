package nodetest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// wantInFlight checks what GET /stats, GET /targets and GET /routes count: all requests, and those of waiting clients.
func (s *stage) wantInFlight(all, withClient int) {
	s.t.Helper()
	var stats api.Stats
	var list struct{ Routes []client.Route }
	s.getJSON("/stats", &stats)
	s.getJSON("/routes", &list)
	const format = "stats %d, target %d, route %d, key %d"
	got := fmt.Sprintf(format, stats.InFlight, s.onlyTarget().InFlight, list.Routes[0].InFlight, list.Routes[0].Keys[0].InFlight)
	if want := fmt.Sprintf(format, all, all, all, withClient); got != want {
		s.t.Errorf("in flight: %s; want %s", got, want)
	}
}

func TestCallIsNotInFlightWhileItsResultIsStored(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(2 * time.Second) })
		call := s.startVia("Idempotency-Key", "k")
		time.Sleep(time.Second)
		s.wantInFlight(1, 1)
		s.node.Disk.Stick(true)
		time.Sleep(2 * time.Second)
		s.wantInFlight(0, 0)
		s.node.Disk.Stick(false)
		call.want(t, 200, "done")
	}, defaultRoute, synced)
}

func TestRoutesCountRequestsInFlightAndNotClients(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(5 * time.Second) })
		s.send("POST", "/targets/target.test/pause", nil, nil)
		calls := s.burst(9, "m", "Idempotency-Key", "same")
		s.submit()
		s.send("POST", "/targets/target.test/resume", nil, nil)
		time.Sleep(3 * time.Second)
		s.wantInFlight(2, 1)
		wantAll(t, calls, 200, "done", time.Minute)
	}, route(0), takes(100, 100))
}
