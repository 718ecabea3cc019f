package answers_test

import (
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// reloadable is a site behind three members.
type reloadable struct {
	*site
	nodes []*nodetest.Node
	stage *fixture.Stage
	path  string
}

const (
	unlimited = `url: "http://backend.test"`
	limited   = unlimited + ", max_concurrent: 500"
)

func withThreeMembers(t *testing.T, settings string, play func(r reloadable)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.RunCluster(t, "static", 3, func(t *testing.T, c *fixture.Cluster) {
		r := reloadable{newSite(t, c.Fleet), c.Nodes, c.Stage, path}
		r.load(settings)
		play(r)
	}, func(c *node.Config) { c.ConfigPath = path })
}

// load changes the route's settings, and waits until each member knows the limits of the others.
func (r reloadable) load(settings string) {
	for _, r.stage.Node = range r.nodes {
		r.stage.LoadYAML(r.path, `routes: {chat: {listen: ":3000", replay: true, `+settings+`}}`)
	}
	for _, r.stage.Node = range r.nodes {
		r.stage.CallPort("GET", "/").Want(r.t, 200, "")
	}
	time.Sleep(5 * time.Second)
}

func TestDeadMemberEndsOnlyItsShareOfTheChats(t *testing.T) {
	const chats = 90
	for _, settings := range []string{unlimited, `urls: ["http://backend.test", "http://10.0.0.1"]`} {
		withThreeMembers(t, settings, func(r reloadable) {
			var pages []*page
			for i := range chats {
				p := r.newPage("POST", "events=30")
				p.accepts = "text/event-stream"
				pages = append(pages, p.send(r.nodes[i%3]).read(1).away(0))
			}
			for _, n := range r.nodes {
				if kept := n.Gauge("aquifer_answers_kept"); kept < chats/10 || kept > chats*6/10 {
					r.t.Errorf("%s has %v of %d chats", n.Name, kept, chats)
				}
			}
			want := chats - int(r.nodes[0].Gauge("aquifer_answers_kept"))
			r.nodes[0].Kill(nodetest.ProcessDeath)
			whole := 0
			for _, p := range pages {
				if p.tryResume(r.nodes[1]).resp.StatusCode == 200 {
					p.expectWhole(events(30, 0))
					whole++
				}
				io.Copy(io.Discard, p.resp.Body)
			}
			if whole != want {
				r.t.Errorf("%d chats are whole, want %d", whole, want)
			}
		})
	}
}

func TestRepeatJoinsAfterALimitHasEngagedOrEnded(t *testing.T) {
	const chats = 18
	for name, change := range map[string][2]string{"engaged": {unlimited, limited}, "ended": {limited, unlimited}} {
		t.Run(name, func(t *testing.T) {
			withThreeMembers(t, change[0], func(r reloadable) {
				var pages []*page
				for i := range chats {
					pages = append(pages, r.newPage("POST", "think=50&events=1").start(r.nodes[i%3]).away(0))
				}
				r.load(change[1])
				for i, p := range pages {
					p.send(r.nodes[(i+1)%3]).expectWhole(events(1, 0))
				}
				r.expectBackend(chats, 0)
			})
		})
	}
}

func TestLimitHoldsForChatsAtAllMembers(t *testing.T) {
	withThreeMembers(t, unlimited+", max_concurrent: 2", func(r reloadable) {
		for i := range 12 {
			r.newPage("POST", "think=30&events=1").start(r.nodes[i%3])
		}
		r.expectBackend(2, 2)
	})
}

func TestQueuedChatsDependOnlyOnTheirEntryAndTheOwner(t *testing.T) {
	withThreeMembers(t, unlimited+", max_concurrent: 1", func(r reloadable) {
		running := r.newPage("POST", "events=20").send(r.nodes[0])
		at := slices.IndexFunc(r.nodes, func(n *nodetest.Node) bool { return n.Gauge("aquifer_answers_kept") > 0 })
		var waiting sync.WaitGroup
		for range 20 {
			waiting.Go(func() { r.newPage("POST", "events=1").send(r.nodes[(at+1)%3]).expectWhole(events(1, 0)) })
		}
		time.Sleep(2 * time.Second)
		r.nodes[(at+2)%3].Kill(nodetest.ProcessDeath)
		waiting.Wait()
		running.hangUp()
	})
}

func TestChatsOfALimitedRouteAvoidAnOwnerThatIsCutOffFromTheBackend(t *testing.T) {
	for cut := range 3 {
		withThreeMembers(t, limited, func(r reloadable) {
			r.Net.Cut(r.nodes[cut].Machine, r.Net.Machine("backend.test"))
			for i := range 3 {
				r.newPage("GET", "events=1").start(r.nodes[i])
			}
			time.Sleep(20 * time.Second)
			for i := range 12 {
				r.newPage("POST", "events=1").send(r.nodes[i%3]).expectWhole(events(1, 0))
			}
		})
	}
}
