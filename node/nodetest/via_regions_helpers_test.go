package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	gpuSlots = 8
	gpuTime  = time.Second
)

// spillFleet is a fleet in which each region has the route "api", with one backend and the other regions. Its stage sends to ord.
type spillFleet struct {
	*stage
	nodes map[string]*nodetest.Node
	gpus  map[string]*nodetest.Server // by region; each responds with the name of its region
}

// spillTo lists a region's backend, and other regions after 2 s.
func spillTo(regions ...string) func(*node.Config) {
	return func(c *node.Config) {
		backends := []node.Backend{{URL: "http://gpu-" + c.Regions.Self + ".test", MaxConcurrent: gpuSlots}}
		if regions != nil {
			backends = append(backends, node.Backend{Regions: regions, SpillAfter: 2 * time.Second})
		}
		listing(backends...)(c)
	}
}

// playSpill runs a test on nodes named "region" or "region-n". The round trip is 20 ms between ord and iad, and 100 ms to ams.
func playSpill(t *testing.T, names []string, test func(*testing.T, *spillFleet), edit ...func(*node.Config)) {
	t.Helper()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &spillFleet{&stage{Fleet: f, t: t}, map[string]*nodetest.Node{}, map[string]*nodetest.Server{}}
		f.Net.Tap(func(tr nodetest.Traffic) { time.Sleep(distance(tr)) })
		for _, name := range names {
			region := regionOfNode(name)
			if s.gpus[region] == nil {
				s.gpus[region] = f.Target("gpu-" + region + ".test")
				s.answer(region, nodetest.Text(region).Late(gpuTime))
			}
			base := []func(*node.Config){func(c *node.Config) { configureRegions(c, name, names) }, spillTo("all")}
			s.nodes[name] = f.Node(name, append(base, edit...)...)
		}
		s.node = s.nodes[names[0]]
		time.Sleep(3 * time.Second) // the first nodes probe the later ones again
		test(t, s)
	})
}

// distance returns the round trip for the start of a request between regions, and 0 for all other traffic.
func distance(tr nodetest.Traffic) time.Duration {
	if tr.Answer || !strings.Contains(string(tr.Data), "X-Aquifer-Peer: ") || tr.From[:3] == tr.To[:3] {
		return 0
	}
	if tr.From[:3] == "ams" || tr.To[:3] == "ams" {
		return 100 * time.Millisecond
	}
	return 20 * time.Millisecond
}

// answer sets the response of a region's backend to calls. The backend has no model list.
func (s *spillFleet) answer(region string, reply nodetest.Reply) {
	s.gpus[region].Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Method != http.MethodPost {
			return nodetest.Status(http.StatusNotFound)
		}
		return reply
	})
}

// executed returns the calls that a region's backend has got.
func (s *spillFleet) executed(region string) (calls []nodetest.Request) {
	for _, r := range s.gpus[region].Requests() {
		if r.Method == http.MethodPost {
			calls = append(calls, r)
		}
	}
	return calls
}

func (s *spillFleet) wantExecuted(want string) {
	s.t.Helper()
	got := fmt.Sprintf("ord %d, iad %d, ams %d", len(s.executed("ord")), len(s.executed("iad")), len(s.executed("ams")))
	if got != want {
		s.t.Errorf("the backends executed %s; want %s", got, want)
	}
}

// at returns a stage that sends to another node.
func (s *spillFleet) at(name string) *stage {
	return &stage{Fleet: s.Fleet, t: s.t, node: s.nodes[name]}
}

// steadily starts calls at a rate for a time, as ten users.
func (s *stage) steadily(rps int, d time.Duration) <-chan []*viaCall {
	started := make(chan []*viaCall, 1)
	go func() {
		var calls []*viaCall
		for i := range rps * int(d.Seconds()) {
			calls = append(calls, s.startVia("X-Aqueduct-User-Id", fmt.Sprint("user", i%10)))
			time.Sleep(time.Second/time.Duration(rps) - time.Millisecond)
		}
		started <- calls
	}()
	return started
}

func (c *viaCall) servedBy() string { return c.wait().header.Get("X-Aquifer-Served-By-Region") }

func (c *viaCall) wantFrom(t *testing.T, region string) *viaCall {
	t.Helper()
	if c.want(t, http.StatusOK, region); c.servedBy() != region {
		t.Errorf("the response is marked as from %q, want %q", c.servedBy(), region)
	}
	return c
}

// countCrossed checks that the calls have succeeded, and returns how many were served by another region.
func countCrossed(t *testing.T, calls []*viaCall) (crossed int) {
	t.Helper()
	for _, c := range calls {
		if c.want(t, http.StatusOK, "").servedBy() != "" {
			crossed++
		}
	}
	return crossed
}
