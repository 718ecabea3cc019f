package nodetest_test

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const dnsRoute = `routes: {api: {backends: [{url: "dns+http://gpu.test:8000", max_concurrent: 2}]}}`

// serverAt starts a server without a name on port 8000. It responds with its address.
func (s *stage) serverAt(address string, took time.Duration) *nodetest.Server {
	server := s.Add(nodetest.NewServer(s.Net.MachineAt("", address), "8000"))
	server.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Method != http.MethodPost { // the node's own check
			return nodetest.Status(http.StatusNotFound)
		}
		return nodetest.Text(address).Late(took)
	})
	return server
}

// servedBy makes calls at once, and returns the sorted bodies of their responses.
func (s *stage) servedBy(calls int) string {
	var bodies []string
	for _, c := range s.startCalls(calls) {
		bodies = append(bodies, c.want(s.t, 200, "").body)
	}
	slices.Sort(bodies)
	return strings.Join(bodies, " ")
}

func TestEachAddressOfANameIsABackend(t *testing.T) {
	playFile(t, dnsRoute, func(t *testing.T, s *stage) {
		first, second := s.serverAt("fdaa::1", 10*time.Second), s.serverAt("fdaa::2", 10*time.Second)
		wantBoth := func(when string) {
			time.Sleep(3 * time.Second)
			if got := s.servedBy(4); got != "fdaa::1 fdaa::1 fdaa::2 fdaa::2" || max(first.MostOpen(), second.MostOpen()) != 2 {
				t.Errorf("%s, the calls went to %s", when, got)
			}
		}
		s.Net.Publish("gpu.test", first.Machine, second.Machine)
		wantBoth("with two addresses")
		if host := second.Requests()[0].Host; host != "gpu.test:8000" {
			t.Errorf("the Host header is %q", host)
		}
		s.Net.FailLookups("gpu.test", &net.DNSError{Err: "server misbehaving", IsTemporary: true})
		wantBoth("while lookups fail")
		if err := s.node.ReloadFile(); err != nil {
			t.Fatal(err)
		}
		wantBoth("after a reload")

		inFlight := s.startCalls(4)
		s.Net.Publish("gpu.test", second.Machine)
		wantAllServed(t, inFlight)
		if got := s.servedBy(3); got != "fdaa::2 fdaa::2 fdaa::2" {
			t.Errorf("after one address was removed, the calls went to %s", got)
		}

		s.Net.Publish("gpu.test")
		first.Stop() // a check from before the first lookup may have left a connection for the name
		second.Stop()
		time.Sleep(3 * time.Second)
		if c := s.startVia().want(t, 502, "no such host"); c.took > 15*time.Second {
			t.Errorf("without an address, the error took %v", c.took)
		}
	})
}

func TestDualStackHostIsOneBackend(t *testing.T) {
	playFile(t, dnsRoute, func(t *testing.T, s *stage) {
		v4, v6 := s.serverAt("10.0.0.1", 10*time.Second), s.serverAt("fdaa::1", 10*time.Second)
		s.Net.Publish("gpu.test", v4.Machine, v6.Machine)
		time.Sleep(3 * time.Second)
		if got := s.servedBy(3); got != "10.0.0.1 10.0.0.1 10.0.0.1" || v4.MostOpen() != 2 {
			t.Errorf("the calls went to %s, %d at once", got, v4.MostOpen())
		}
		s.Net.Publish("gpu.test", v4.Machine, v6.Machine, s.serverAt("fdaa::2", 10*time.Second).Machine)
		time.Sleep(3 * time.Second)
		if got := s.servedBy(4); got != "fdaa::1 fdaa::1 fdaa::2 fdaa::2" {
			t.Errorf("with a host that has only IPv6, the calls went to %s", got)
		}
	})
}

func TestEachAddressOfANameGetsItsOwnProbes(t *testing.T) {
	playFile(t, dnsRoute, func(t *testing.T, s *stage) {
		first, second := s.serverAt("10.0.0.1", time.Second), s.serverAt("10.0.0.2", time.Second)
		second.Stop()
		s.Net.Publish("gpu.test", first.Machine, second.Machine)
		time.Sleep(3 * time.Second)
		s.servedBy(4)
		time.Sleep(10 * time.Second)
		if members := poolAt(t, s.node).Members; members[0].Failing || !members[1].Failing {
			t.Errorf("with the second address down, the members are %+v", members)
		}
	})
}

func TestEgressGuardChecksEachAddressOfAName(t *testing.T) {
	for allow, want := range map[string]string{"": "20.1.0.1 20.1.0.1 20.1.0.1 20.1.0.1", "gpu.test": "10.0.0.1 10.0.0.1 20.1.0.1 20.1.0.1"} {
		playFile(t, dnsRoute, func(t *testing.T, s *stage) {
			private, public := s.serverAt("10.0.0.1", time.Second), s.serverAt("20.1.0.1", time.Second)
			s.Net.Publish("gpu.test", private.Machine, public.Machine)
			time.Sleep(3 * time.Second)
			if got := s.servedBy(4); got != want || allow == "" && len(private.Requests()) > 0 {
				t.Errorf("with the exemption %q, the calls went to %s", allow, got)
			}
		}, func(c *node.Config) { c.Egress, c.EgressAllow = "public", strings.Fields(allow) })
	}
}

func TestRouteFollowsANameWhoseOldServerStaysUp(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://shop.test"}, {URLs: "http://shop.test"}} {
		play(t, func(t *testing.T, s *stage) {
			moved := s.Target("moved.test")
			moved.Reply(nodetest.Text("new"))
			s.Net.Publish("shop.test", s.target.Machine)
			s.callPort("GET", "/").want(t, 200, "")
			s.Net.Publish("shop.test", moved.Machine)
			for range 40 {
				s.callPort("GET", "/").want(t, 200, "")
				time.Sleep(500 * time.Millisecond)
			}
			s.callPort("GET", "/").want(t, 200, "new")
		}, ownPort(route))
	}
}

func TestHopsFollowTheNameOfARegion(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.startVia().wantFrom(t, "iad")
		s.Net.Publish("iad.test", s.nodes["ams"].Machine)
		time.Sleep(20 * time.Second) // the probes keep the connections in use
		s.startVia().wantFrom(t, "ams")
	})
}
