package answers_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestAnswerResumesAndStopsAtAnyNodeOfAnyRegion(t *testing.T) {
	configure := func(c *node.Config) { withReplay(c); fixture.RequiresToken(c) }
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad-1", "iad-2"}, configure, func(t *testing.T, g *fixture.Regional) {
		s, asked := newSite(t, g.Fleet), 0
		time.Sleep(15 * time.Second)
		for _, first := range g.Nodes {
			for _, second := range g.Nodes {
				p := s.newPage("POST", "think=2&events=4").start(first).away(0).resume(second, 202).away(2 * time.Second)
				p.resume(second, 200).expectHeader("Set-Cookie", "login=rotated; Path=/api/v1").expectHeader("Content-Security-Policy", "").read(3)
				p.away(0).resume(second, 200).expectWhole(events(4, 0))
				s.newPage("GET", "events=99").send(first).away(0).cancel(second, 204).resume(second, 410)
				asked += 2
				s.expectBackend(asked, 0)
			}
			s.newPage("POST", "").resume(first, 404)
		}
	})
}

func TestVisitorGetsNoLoadHeadersFromAnotherNode(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad-1"}, withReplay, func(t *testing.T, g *fixture.Regional) {
		s := newSite(t, g.Fleet)
		time.Sleep(15 * time.Second)
		for _, first := range g.Nodes {
			for _, second := range g.Nodes {
				p := s.newPage("POST", "events=4").send(first).expectHeader("X-Aqueduct-Fullness", "").read(1)
				p.away(0).resume(second, 200).expectHeader("X-Aqueduct-Fullness", "").expectWhole(events(4, 0))
			}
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
					p.away(50*time.Second).resume(entry, 200).away(45*time.Second).resume(entry, 200) // after its end
				}
				p.expectWhole(events(90, 0)).cancel(entry, 204)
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

func TestRepeatJoinsWhileEachMemberSendsItsOwnRequests(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", 2, func(t *testing.T, c *fixture.Cluster) {
		s := newSite(t, c.Fleet)
		for _, c.Node = range c.Nodes {
			c.LoadYAML(path, `routes: {chat: {url: "http://backend.test", listen: ":3000", replay: true}}`)
		}
		for _, c.Node = range c.Nodes {
			c.CallPort("GET", "/").Want(t, 200, "")
		}
		time.Sleep(5 * time.Second)
		s.newPage("POST", "think=3&events=2").start(c.Nodes[0]).away(0).send(c.Nodes[1]).expectWhole(events(2, 0)).expectBackend(1, 0)
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestGeneratedCutsChangeNoByte(t *testing.T) {
	inCluster(t, func(s *site, a, b, c *nodetest.Node) {
		const pages = 20
		seed := rand.Uint64()
		s.t.Log("seed", seed)
		var reading sync.WaitGroup
		for i := range pages {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			anyNode := func() *nodetest.Node { return []*nodetest.Node{a, b, c}[random.IntN(3)] }
			reading.Go(func() {
				count, size := 1+random.IntN(12), 1<<random.IntN(17)
				query := fmt.Sprintf("events=%d&size=%d&%s", count, size, []string{"gzip", "identity"}[random.IntN(2)])
				p, want := s.newPage([]string{"GET", "POST"}[random.IntN(2)], query).send(anyNode()), events(count, size)
				for range 4 {
					p.read(random.IntN(len(want) - len(p.text)))
					if silent := random.IntN(2) == 0; !silent {
						p.hangUp()
					}
					time.Sleep(time.Duration(random.IntN(4)) * time.Second)
					p.resume(anyNode(), 200)
				}
				p.expectWhole(want).cancel(anyNode(), 204)
			})
		}
		reading.Wait()
		s.expectBackend(1+pages, 0)
	})
}
