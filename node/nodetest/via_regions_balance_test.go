package nodetest_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestViaQueuesEvenlyAtTheNodesOfAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.answer("iad", nodetest.Text("iad").Late(10*time.Millisecond))
		s.startVia().wantFrom(t, "iad") // one node now expects its calls to be short
		s.answer("iad", nodetest.Text("iad").Late(gpuTime))
		if took := slowest(t, s.startCalls(3*gpuSlots)); took > 3*gpuTime+gpuTime/2 {
			t.Errorf("three rounds of calls took %v", took)
		}
	})
}

func TestViaSendsCallsToTheRoutesOwnerInAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		countCrossed(t, <-s.steadily(6, 4*time.Second))
		first, second := s.nodes["iad-1"].Gauge("aquifer_route_requests_total"), s.nodes["iad-2"].Gauge("aquifer_route_requests_total")
		if min(first, second) != 0 || max(first, second) != 24 {
			t.Errorf("the nodes served %v and %v of 24 calls", first, second)
		}
	}, func(c *node.Config) { (*c.Routes["api"].Backends)[0].MaxConcurrent = 100 })
}
