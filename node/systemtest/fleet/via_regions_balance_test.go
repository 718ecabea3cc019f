package fleet_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaQueuesEvenlyAtTheNodesOfAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.Answer("iad", nodetest.Text("iad").Late(10*time.Millisecond))
		s.StartVia().WantFrom(t, "iad") // one node now expects its calls to be short
		s.Answer("iad", nodetest.Text("iad").Late(fixture.GPUTime))
		if took := fixture.Slowest(t, s.StartCalls(3*fixture.GPUSlots)); took > 3*fixture.GPUTime+fixture.GPUTime/2 {
			t.Errorf("three rounds of calls took %v", took)
		}
	})
}

func TestViaSendsCallsToTheRoutesOwnerInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		countCrossed(t, <-steadily(s.Stage, 6, 4*time.Second))
		first, second := s.Nodes["iad-1"].Gauge("aquifer_route_requests_total"), s.Nodes["iad-2"].Gauge("aquifer_route_requests_total")
		if min(first, second) != 0 || max(first, second) != 24 {
			t.Errorf("the nodes served %v and %v of 24 calls", first, second)
		}
	}, func(c *node.Config) { c.Routes["api"].Backends[0].MaxConcurrent = 100 })
}
