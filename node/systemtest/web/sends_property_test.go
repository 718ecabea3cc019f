package web_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// What happens to one send of a request.
const (
	sendServed      = "served"
	sendUnavailable = "503"
	sendReset       = "reset"
	sendClosed      = "closed"
	sendKillsNode   = "node killed" // the node that has sent it dies, unless the client is connected to that node
)

// sitesFleet is a fleet in which each region has the same site. Its stage sends to the first node.
type sitesFleet struct {
	*fixture.Stage
	nodes    map[string]*nodetest.Node // by machine
	backends map[string][]*nodetest.Server
}

// playRegionalSite runs a test on nodes named "region" or "region-n". With 0 backends, the route has one url.
func playRegionalSite(t *testing.T, names []string, backends int, test func(*testing.T, *sitesFleet)) {
	t.Helper()
	hasRegions := fixture.RegionOfNode(names[0]) != fixture.RegionOfNode(names[len(names)-1])
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		s := &sitesFleet{&fixture.Stage{Fleet: f, T: t}, map[string]*nodetest.Node{}, map[string][]*nodetest.Server{}}
		for _, name := range names {
			region := fixture.RegionOfNode(name)
			for i := len(s.backends[region]); i < max(backends, 1); i++ {
				s.backends[region] = append(s.backends[region], f.Target(fmt.Sprintf("web%d-%s.test", i, region)))
			}
			route := node.Route{URL: s.backends[region][0].URL("")}
			if backends > 0 {
				var list []node.Backend
				if hasRegions {
					list = append(list, node.Backend{Regions: []string{"all"}, SpillAfter: 2 * time.Second})
				}
				for _, b := range s.backends[region] {
					list = append(list, node.Backend{URL: b.URL(""), MaxConcurrent: 3})
				}
				route = node.Route{Backends: list}
			}
			n := f.Node(name, fixture.OwnPort(route), func(c *node.Config) {
				if fixture.ConfigureRegions(c, name, names); !hasRegions {
					c.Regions.Static = nil
				}
			})
			s.nodes[n.Machine.Name()] = n
			if s.Node == nil {
				s.Node = n
			}
		}
		time.Sleep(5 * time.Second) // until the nodes have counted each other
		test(t, s)
	})
}

// enterBesideOwner makes the client use a node of its region that forwards its requests, if there is one.
func (s *sitesFleet) enterBesideOwner() {
	owner := s.CallPort("GET", "/").Wait().Header.Get("X-Aquifer-Cluster-Owner")
	for _, n := range s.nodes {
		if owner != "" && n.Name != owner && fixture.RegionOfNode(n.Name) == fixture.RegionOfNode(s.Node.Name) {
			s.Node = n
		}
	}
}

// sendScript decides what happens to the sends of one request, and records them.
type sendScript struct {
	mu       sync.Mutex
	path     string
	planned  []string // any further send is served
	happened []string
	sender   string // the machine of the latest send
}

func (c *sendScript) next(path string) (event, sender string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if path != c.path {
		return sendServed, ""
	}
	event = sendServed
	if n := len(c.happened); n < len(c.planned) {
		event = c.planned[n]
	}
	c.happened = append(c.happened, event)
	return event, c.sender
}

// play sends one request, and returns its status and the events of its sends. The fleet is healthy again afterwards.
func (c *sendScript) play(s *sitesFleet, method string, planned []string, headers ...string) (status int, happened []string) {
	s.enterBesideOwner() // also leaves idle connections, on which a transport would resend
	c.mu.Lock()
	c.path, c.planned, c.happened = c.path+"x", planned, nil
	c.mu.Unlock()
	status = s.CallPort(method, c.path, headers...).Wait().Status
	time.Sleep(3 * time.Second)
	for _, n := range s.nodes {
		if !n.Running() {
			n.Start()
			time.Sleep(6 * time.Second)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return status, c.happened
}

func scriptSends(s *sitesFleet) *sendScript {
	c := &sendScript{path: "/page"}
	s.Net.Tap(func(tr nodetest.Traffic) {
		if strings.HasPrefix(tr.To, "web") && bytes.Contains(tr.Data, []byte(" /page")) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.sender = tr.From
		}
	})
	for _, servers := range s.backends {
		for _, server := range servers {
			server.Answer(func(r nodetest.Request) nodetest.Reply {
				switch event, sender := c.next(r.Path); event {
				case sendServed:
					return nodetest.Status(http.StatusOK)
				case sendUnavailable:
					return nodetest.Status(http.StatusServiceUnavailable)
				case sendClosed:
					return nodetest.Reply{}.CloseAfter(0)
				case sendKillsNode:
					if n := s.nodes[sender]; n != s.Node {
						time.Sleep(100 * time.Millisecond)
						n.Kill(nodetest.ProcessDeath)
					}
				}
				return nodetest.Reset()
			})
		}
	}
	return c
}

// checkSends checks that no send has followed the first of an unsafe request, or the second of a safe one that got no response.
func checkSends(method string, happened []string) error {
	safe := method == "GET" || method == "HEAD" || method == "OPTIONS"
	unanswered := 0
	for i, event := range happened {
		if unanswered == 2 || !safe && i == 1 {
			return fmt.Errorf("the backends got the %s %d times: %q", method, len(happened), happened)
		}
		if event != sendUnavailable {
			unanswered++
		}
	}
	return nil
}

func TestWebRequestHasOneCountOfSends(t *testing.T) {
	methods := []string{"GET", "GET", "GET", "HEAD", "OPTIONS", "POST", "POST", "PUT", "DELETE"}
	events := []string{sendUnavailable, sendReset, sendReset, sendClosed, sendKillsNode}
	for seed, fleet := range []struct {
		nodes    string
		backends int
		failed   bool // the backends of the client's region are down
	}{
		{"ord", 0, false},
		{"ord", 1, false},
		{"ord", 3, false},
		{"ord-1 ord-2", 0, false},
		{"ord-1 ord-2", 2, false},
		{"ord iad ams", 1, false},
		{"ord iad", 2, true},
		{"ord-1 ord-2 iad-1 iad-2", 2, true},
	} {
		t.Run(fmt.Sprint(fleet), func(t *testing.T) {
			playRegionalSite(t, strings.Fields(fleet.nodes), fleet.backends, func(t *testing.T, s *sitesFleet) {
				script, random := scriptSends(s), rand.New(rand.NewPCG(uint64(seed), 0))
				check := func(method string, planned []string, headers ...string) int {
					status, happened := script.play(s, method, planned, headers...)
					if err := checkSends(method, happened); err != nil || len(happened) == 0 {
						t.Errorf("%s %v with %q got %d: %v", method, headers, planned, status, err)
					}
					return status
				}
				if fleet.failed {
					for _, b := range s.backends["ord"] {
						b.Stop()
					}
				}
				if status := check("GET", []string{sendReset}); status != http.StatusOK {
					t.Errorf("a GET that has broken once got %d", status)
				}
				check("POST", []string{sendUnavailable})
				check("GET", []string{sendReset, sendReset})
				check("GET", []string{sendReset, sendKillsNode})
				check("GET", []string{sendKillsNode, sendReset})
				for range 12 {
					planned := make([]string, 1+random.IntN(4))
					for i := range planned {
						planned[i] = events[random.IntN(len(events))]
					}
					headers := [][]string{nil, {"Idempotency-Key", "k"}, {"Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document"}}
					check(methods[random.IntN(len(methods))], planned, headers[random.IntN(len(headers))]...)
				}
			})
		})
	}
}

func TestBrokenGETUsesItsSecondSendAtAnotherBackend(t *testing.T) {
	playRegionalSite(t, []string{"ord"}, 2, func(t *testing.T, s *sitesFleet) {
		for range 4 { // leaves idle connections
			s.CallPort("GET", "/").Want(t, 200, "")
		}
		s.backends["ord"][0].Reply(nodetest.Reset())
		for range 4 {
			s.CallPort("GET", "/").Want(t, 200, "")
		}
	})
}
