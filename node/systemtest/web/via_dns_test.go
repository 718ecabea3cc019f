package web_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const dnsRoute = `routes: {api: {backends: [{url: "dns+http://gpu.test:8000", max_concurrent: 2}]}}`

// servedBy makes calls at once, and returns the sorted bodies of their responses.
func servedBy(s *fixture.Stage, calls int) string {
	var bodies []string
	for _, c := range s.StartCalls(calls) {
		bodies = append(bodies, c.Want(s.T, 200, "").Body)
	}
	slices.Sort(bodies)
	return strings.Join(bodies, " ")
}

func TestEachAddressOfANameIsABackend(t *testing.T) {
	fixture.PlayFile(t, dnsRoute, func(t *testing.T, s *fixture.Stage) {
		first, second := s.ServerAt("fdaa::1", 10*time.Second), s.ServerAt("fdaa::2", 10*time.Second)
		wantBoth := func(when string) {
			time.Sleep(3 * time.Second)
			if got := servedBy(s, 4); got != "fdaa::1 fdaa::1 fdaa::2 fdaa::2" || max(first.MostOpen(), second.MostOpen()) != 2 {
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
		if err := s.Node.ReloadFile(); err != nil {
			t.Fatal(err)
		}
		wantBoth("after a reload")

		inFlight := s.StartCalls(4)
		s.Net.Publish("gpu.test", second.Machine)
		fixture.WantAllServed(t, inFlight)
		if got := servedBy(s, 3); got != "fdaa::2 fdaa::2 fdaa::2" {
			t.Errorf("after one address was removed, the calls went to %s", got)
		}

		s.Net.Publish("gpu.test")
		first.Stop() // a check from before the first lookup may have left a connection for the name
		second.Stop()
		time.Sleep(3 * time.Second)
		if c := s.StartVia().Want(t, 502, "no such host"); c.Took > 15*time.Second {
			t.Errorf("without an address, the error took %v", c.Took)
		}
	})
}

func TestDualStackHostIsOneBackend(t *testing.T) {
	fixture.PlayFile(t, dnsRoute, func(t *testing.T, s *fixture.Stage) {
		v4, v6 := s.ServerAt("10.0.0.1", 10*time.Second), s.ServerAt("fdaa::1", 10*time.Second)
		s.Net.Publish("gpu.test", v4.Machine, v6.Machine)
		time.Sleep(3 * time.Second)
		if got := servedBy(s, 3); got != "10.0.0.1 10.0.0.1 10.0.0.1" || v4.MostOpen() != 2 {
			t.Errorf("the calls went to %s, %d at once", got, v4.MostOpen())
		}
		s.Net.Publish("gpu.test", v4.Machine, v6.Machine, s.ServerAt("fdaa::2", 10*time.Second).Machine)
		time.Sleep(3 * time.Second)
		if got := servedBy(s, 4); got != "fdaa::1 fdaa::1 fdaa::2 fdaa::2" {
			t.Errorf("with a host that has only IPv6, the calls went to %s", got)
		}
	})
}

func TestEachAddressOfANameGetsItsOwnProbes(t *testing.T) {
	fixture.PlayFile(t, dnsRoute, func(t *testing.T, s *fixture.Stage) {
		first, second := s.ServerAt("10.0.0.1", time.Second), s.ServerAt("10.0.0.2", time.Second)
		second.Stop()
		s.Net.Publish("gpu.test", first.Machine, second.Machine)
		time.Sleep(3 * time.Second)
		servedBy(s, 4)
		time.Sleep(10 * time.Second)
		if members := fixture.PoolAt(t, s.Node).Members; members[0].Failing || !members[1].Failing {
			t.Errorf("with the second address down, the members are %+v", members)
		}
	})
}

func TestEgressGuardChecksEachAddressOfAName(t *testing.T) {
	for allow, want := range map[string]string{"": "20.1.0.1 20.1.0.1 20.1.0.1 20.1.0.1", "gpu.test": "10.0.0.1 10.0.0.1 20.1.0.1 20.1.0.1"} {
		fixture.PlayFile(t, dnsRoute, func(t *testing.T, s *fixture.Stage) {
			private, public := s.ServerAt("10.0.0.1", time.Second), s.ServerAt("20.1.0.1", time.Second)
			s.Net.Publish("gpu.test", private.Machine, public.Machine)
			time.Sleep(3 * time.Second)
			if got := servedBy(s, 4); got != want || allow == "" && len(private.Requests()) > 0 {
				t.Errorf("with the exemption %q, the calls went to %s", allow, got)
			}
		}, func(c *node.Config) { c.Egress, c.EgressAllow = "public", strings.Fields(allow) })
	}
}

func TestRouteFollowsANameWhoseOldServerStaysUp(t *testing.T) {
	for _, route := range []node.Route{{URL: "http://shop.test"}, {URLs: "http://shop.test"}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			moved := s.Fleet.Target("moved.test")
			moved.Reply(nodetest.Text("new"))
			s.Net.Publish("shop.test", s.Target.Machine)
			s.CallPort("GET", "/").Want(t, 200, "")
			s.Net.Publish("shop.test", moved.Machine)
			for range 40 {
				s.CallPort("GET", "/").Want(t, 200, "")
				time.Sleep(500 * time.Millisecond)
			}
			s.CallPort("GET", "/").Want(t, 200, "new")
		}, fixture.OwnPort(route))
	}
}

func TestHopsFollowTheNameOfARegion(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.StartVia().WantFrom(t, "iad")
		s.Net.Publish("iad.test", s.Nodes["ams"].Machine)
		time.Sleep(20 * time.Second) // the probes keep the connections in use
		s.StartVia().WantFrom(t, "ams")
	})
}
