package answers_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestEndlessFeedKeepsOnlyItsRecentPart(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		const size = 1008
		p := s.newPage("GET", "events=2000&size=1000").send(n).read(1600 * size).away(290 * time.Second)
		p.resume(n, 200).expectWhole(events(2000, 1000))
		if bytes := n.Gauge("aquifer_spool_bytes"); bytes > 750*size {
			s.t.Errorf("the spool has grown to %v bytes", bytes)
		}
		p.text = p.text[:1000*size]
		p.resume(n, 409).cancel(n, 204).expectNothingKept(n)
	})
}

func TestAnswerFlowsBeyondALimit(t *testing.T) {
	for name, limit := range map[string]func(*node.Config){
		"response": func(c *node.Config) { c.SpoolResponseMaxBytes = 100_000 },
		"node":     func(c *node.Config) { c.SpoolMaxBytes = 0 },
		"disk":     func(*node.Config) {},
	} {
		t.Run(name, func(t *testing.T) {
			atOneNode(t, func(s *site, n *nodetest.Node) {
				if name == "disk" {
					n.MayFail = true
					n.Disk.Resize(1)
					defer n.Disk.Resize(1 << 30)
				}
				s.newPage("POST", "events=9").send(n).read(1).away(time.Minute).resume(n, 200).expectWhole(events(9, 0)).cancel(n, 204)
				p := s.newPage("POST", "events=40&size=10000").send(n).expectWhole(events(40, 10_000))
				p.text = p.text[:1]
				p.resume(n, 409).cancel(n, 204)
				s.newPage("POST", "events=999&size=10000").send(n).away(time.Minute).expectBackend(3, 0)
				s.expectCounts(n, 1, 1)
				s.expectNothingKept(n)
			}, limit)
		})
	}
}
