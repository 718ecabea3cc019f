package fleet_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// totalsPlan describes a fleet whose nodes read their limits from a YAML file.
type totalsPlan struct {
	sizes    []int // of the regions, whose nodes are ord-1, ord-2, ams-1 and so on
	file     string
	ownFiles map[string]string // by region or by node, in place of file
	gossip   bool
	// firstOnly lists only each region's first node, as behind a load balancer.
	firstOnly bool
	latency   time.Duration // between regions, one way
}

var totalsRegions = []string{"ord", "ams", "iad"}

// totalsFleet has a public target at api.test and a private one at private.test.
type totalsFleet struct {
	*nodetest.Fleet
	t            *testing.T
	ctx          context.Context // ends with the scene
	nodes        []*nodetest.Node
	api, private *nodetest.Server
	received     sync.Map // the number of requests by path, as *atomic.Int64
}

func playTotals(t *testing.T, p totalsPlan, play func(*testing.T, *totalsFleet)) {
	t.Helper()
	dir := t.TempDir()
	nodetest.Run(t, func(t *testing.T, fleet *nodetest.Fleet) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f := &totalsFleet{Fleet: fleet, t: t, ctx: ctx, api: fleet.Target("api.test")}
		f.private = fleet.Add(nodetest.NewServer(fleet.Net.MachineAt("private.test", "10.1.2.3"), "80"))
		f.respondAfter(0)
		for r, size := range p.sizes {
			for i := range size {
				f.nodes = append(f.nodes, f.NewNode(fmt.Sprint(totalsRegions[r], "-", i+1)))
			}
		}
		for _, n := range f.nodes {
			f.configure(n, p, filepath.Join(dir, n.Name))
		}
		for _, n := range f.nodes {
			n.Start()
		}
		time.Sleep(fixture.SharesKnownAfter)
		play(t, f)
	})
}

func (f *totalsFleet) configure(n *nodetest.Node, p totalsPlan, path string) {
	region := fixture.RegionOfNode(n.Name)
	file := cmp.Or(p.ownFiles[n.Name], p.ownFiles[region], p.file)
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		f.t.Fatal(err)
	}
	env := []string{"CONFIG_PATH=" + path}
	if len(p.sizes) > 1 {
		env = append(env, "AQUIFER_REGION="+region, "AQUIFER_REGIONS=other=http://other.test",
			"AQUIFER_PEER_SECRET="+fixture.RegionsSecret, "AQUIFER_TRUSTED_NETWORKS=private")
	}
	read, _, err := node.FromEnv(env, n.Name)
	if err != nil {
		f.t.Fatal(err)
	}
	n.KeepsWork = true
	n.Configure(func(c *node.Config) {
		c.ConfigPath = path
		c.Targets, c.Webhooks, c.Routes = read.Targets, read.Webhooks, read.Routes
		c.Cluster.PeerSecret = []string{fixture.RegionsSecret}
		c.Cluster.Enabled = len(f.in(region)) > 1
		c.Cluster.SelfAddr = n.URL()
		if p.gossip {
			c.Cluster.Provider = "gossip"
			c.Cluster.GossipAdvertise = n.Machine.Addr().String() + ":7946"
		}
		for _, other := range f.nodes {
			theirs := fixture.RegionOfNode(other.Name)
			if len(p.sizes) > 1 && (!p.firstOnly || strings.HasSuffix(other.Name, "-1")) {
				c.Regions.Self = region
				c.Regions.Static = append(c.Regions.Static, theirs+"="+other.URL())
			}
			if theirs != region {
				f.Net.SetPath(n.Machine, other.Machine, nodetest.Path{Latency: p.latency})
			} else if c.Cluster.Enabled {
				c.Cluster.Members = append(c.Cluster.Members, other.Name+"="+other.URL())
				c.Cluster.Join = append(c.Cluster.Join, other.Machine.Addr().String()+":7946")
			}
		}
	})
}

// in returns the nodes whose names start with prefix.
func (f *totalsFleet) in(prefix string) []*nodetest.Node {
	return slices.DeleteFunc(slices.Clone(f.nodes), func(n *nodetest.Node) bool { return !strings.HasPrefix(n.Name, prefix) })
}

func (f *totalsFleet) counter(path string) *atomic.Int64 {
	count, _ := f.received.LoadOrStore(path, new(atomic.Int64))
	return count.(*atomic.Int64)
}

func (f *totalsFleet) respondAfter(delay time.Duration) {
	for _, s := range []*nodetest.Server{f.api, f.private} {
		s.Answer(func(r nodetest.Request) nodetest.Reply {
			f.counter(r.Path).Add(1)
			return nodetest.Text("done").Late(delay)
		})
	}
}

// repeat calls step with a pause after each call, until stop is called or the test ends.
func (f *totalsFleet) repeat(pause time.Duration, step func(context.Context)) (stop func()) {
	ctx, stop := context.WithCancel(f.ctx)
	go func() {
		for ctx.Err() == nil {
			step(context.WithoutCancel(ctx))
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	}()
	return stop
}

// submitJobs keeps up to backlog unsent jobs at a node, and adds the missing ones after each pause.
func (f *totalsFleet) submitJobs(n *nodetest.Node, to *nodetest.Server, backlog int, pause time.Duration) (stop func()) {
	user := f.userAt(n)
	path := fmt.Sprint("/", n.Name, "/", time.Now().UnixNano())
	sent := 0
	return f.repeat(pause, func(ctx context.Context) {
		for missing := backlog - sent + int(f.counter(path).Load()); missing > 0; missing-- {
			s := client.Submission{UserID: user, IdempotentKey: fmt.Sprint(path, sent), Method: "POST", URL: to.URL(path)}
			if _, err := n.Client().Submit(ctx, s); err != nil {
				return
			}
			sent++
		}
	})
}

// keepBusy gives each node with that prefix a backlog for a target.
func (f *totalsFleet) keepBusy(prefix string, to *nodetest.Server) {
	for _, n := range f.in(prefix) {
		f.submitJobs(n, to, 12, 100*time.Millisecond)
	}
}

// callRoute has some clients call the route api at a node, each with a pause after its response.
func (f *totalsFleet) callRoute(n *nodetest.Node, clients int, pause time.Duration) (stop func()) {
	transport := f.Transport("caller.test")
	var stops []func()
	for range clients {
		stops = append(stops, f.repeat(pause, func(context.Context) {
			req, _ := http.NewRequestWithContext(f.ctx, http.MethodPost, n.URL()+"/via/api/"+n.Name, http.NoBody)
			if resp, err := transport.RoundTrip(req); err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
			}
		}))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// rate waits for settle, and returns the requests a second that the targets get in the 6 s after that.
func (f *totalsFleet) rate(settle time.Duration) float64 {
	time.Sleep(settle)
	before := len(f.work()) + len(f.private.Requests())
	time.Sleep(6 * time.Second)
	return float64(len(f.work())+len(f.private.Requests())-before) / 6
}

func (f *totalsFleet) wantRate(what string, settle time.Duration, least, most float64) {
	f.t.Helper()
	if got := f.rate(settle); got < least || got > most {
		f.t.Errorf("%s: %.1f requests a second, want %v to %v", what, got, least, most)
	}
}
