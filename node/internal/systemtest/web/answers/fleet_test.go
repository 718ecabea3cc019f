package answers_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/systemtest/fixture"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestAnswerResumesAndStopsAtAnyNodeOfAnyRegion(t *testing.T) {
	configure := func(c *node.Config) { withReplay(c); fixture.RequiresToken(c) }
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad-1", "iad-2"}, configure, func(t *testing.T, g *fixture.Regional) {
		s, asked := newSite(t, g.Fleet), 0
		time.Sleep(15 * time.Second)
		for _, first := range g.Nodes {
			for _, second := range g.Nodes {
				p := s.newPage("POST", "think=2&events=4").start(first).away(0).resume(second, 202).away(2 * time.Second)
				p.resume(second, 200).expectHeader("Set-Cookie", "login=rotated").expectHeader("Content-Security-Policy", "").read(3)
				p.away(0).resume(second, 200).expectWhole(events(4, 0))
				s.newPage("GET", "events=99").send(first).away(0).cancel(second, 204).resume(second, 410)
				asked += 2
				s.expectBackend(asked, 0)
			}
			s.newPage("POST", "").resume(first, 404)
		}
	})
}

// inCluster passes three members to play. The first runs the route's marked requests.
func inCluster(t *testing.T, play func(s *site, holder, entry, other *nodetest.Node)) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, func(t *testing.T, c *fixture.Cluster) {
				s := newSite(t, c.Fleet)
				time.Sleep(15 * time.Second)
				s.newPage("POST", "events=1").send(c.Node).expectWhole(events(1, 0))
				at := slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Gauge("aquifer_answers_kept") > 0 })
				play(s, c.Nodes[at], c.Nodes[(at+1)%3], c.Nodes[(at+2)%3])
			}, withReplay)
		})
	}
}

func TestRepeatJoinsAtAnotherMemberAndOutlivesItsEntry(t *testing.T) {
	inCluster(t, func(s *site, _, entry, other *nodetest.Node) {
		p := s.newPage("POST", "think=3&events=30").start(other).away(0).send(entry).read(1)
		entry.Kill(fixture.Deaths()[0])
		p.resume(other, 200).expectWhole(events(30, 0)).expectBackend(2, 0)
	})
}

func TestStoppingMemberFinishesItsAnswersButNotItsFeeds(t *testing.T) {
	for name, stopsHolder := range map[string]bool{"holder": true, "relay": false} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(s *site, stopping, entry, other *nodetest.Node) {
				feed := s.newPage("GET", "events=999").send(entry).read(1).away(0).resume(other, 200)
				p := s.newPage("POST", "events=90").send(entry).read(1).away(0).resume(other, 200)
				if !stopsHolder {
					stopping = other
				}
				start := time.Now()
				stopping.Leave()
				if stopsHolder {
					p.away(time.Minute).resume(entry, 200)
				}
				p.expectWhole(events(90, 0))
				if took := stopping.Left(start); took > 100*time.Second {
					s.t.Errorf("the shutdown took %v", took)
				}
				if !stopsHolder {
					feed.resume(entry, 200).cancel(entry, 204)
				}
			})
		})
	}
}
