package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// withAuthCheck runs a test with n nodes that have OwnersConfig.Sealed set. Nodes listed in secrets use their own secret.
func withAuthCheck(t *testing.T, n int, secrets map[string]string, test func(t *testing.T, w *testCluster)) {
	t.Helper()
	change := func(id string, c *cluster.ForwarderConfig) {
		c.Owners = nil
		if secrets[id] != "" {
			c.Seal = seal(t, id, secrets[id])
		}
	}
	withClusterConfig(t, n, change, test)
}

// run starts the forwarders of the given nodes in order, and waits for pause after each.
func (w *testCluster) run(pause time.Duration, order ...string) (end func()) {
	var ends []func()
	for _, id := range order {
		ends = append(ends, runForwarder(w.t, w.nodes[id].forwarder))
		time.Sleep(pause)
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// settledIDs returns the IDs of the nodes that may own tenants.
func (w *testCluster) settledIDs() string {
	var list []string
	for id, h := range w.nodes {
		if h.owners.Unsettled() == nil {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// With Sealed set, a node owns nothing until it has checked its signature with its peers.
func TestNodeOwnsNothingBeforeAuthCheck(t *testing.T) {
	withAuthCheck(t, 2, nil, func(t *testing.T, w *testCluster) {
		w.post("node-0", w.tenantRanked("node-0"), "x").refused(t, 503)
		if h := w.nodes["node-0"]; h.owners.Status().Unsettled == "" || h.owners.Others() {
			t.Errorf("%+v", h.owners.Status())
		}
		w.do("GET", "http://node-0/held/node-1", "", "").refused(t, 503)
		defer w.run(time.Millisecond, "node-0")()
		if got := w.post("node-0", w.tenantRanked("node-0"), "y"); got.StatusCode != 201 {
			t.Errorf("%d %s", got.StatusCode, got.body)
		}
		w.took("x")
	})
}

// The table gives the nodes that may own tenants for each combination of secrets and start order. The nodes start either together
// or long after each other. A node that is down does not respond.
func TestOwnershipWithMismatchedSecrets(t *testing.T) {
	const x, y = "a secret of its own", "another one of its own"
	for _, c := range []struct {
		secrets map[string]string
		down    string
		order   string
		stand   string // expected if they start together; empty means the same as late
		late    string
	}{
		{nil, "", "node-0 node-1 node-2 node-3", "", "node-0 node-1 node-2 node-3"},
		{map[string]string{"node-0": x}, "", "node-0 node-1 node-2 node-3", "", "node-1 node-2 node-3"},
		{map[string]string{"node-3": x}, "", "node-0 node-1 node-2 node-3", "", "node-0 node-1 node-2"},
		{map[string]string{"node-3": x}, "node-0", "node-3 node-2 node-1", "", "node-1 node-2"},
		{map[string]string{"node-2": x, "node-3": x}, "", "node-3 node-2 node-1 node-0", "", "node-0 node-1 node-2 node-3"},
		{map[string]string{"node-1": x, "node-3": x}, "", "node-3 node-2 node-1 node-0", "", "node-0 node-1 node-2 node-3"},
		{map[string]string{"node-1": x, "node-2": y}, "node-3", "node-2 node-1 node-0", "node-0", "node-2"},
		{map[string]string{"node-1": x}, "node-2 node-3", "node-1 node-0", "node-0", "node-1"},
		{map[string]string{"node-1": x}, "node-0 node-2 node-3", "node-1", "", "node-1"},
	} {
		for pause, want := range map[time.Duration]string{time.Microsecond: c.stand, 10 * time.Second: c.late} {
			t.Run(fmt.Sprint(c, pause), func(t *testing.T) {
				withAuthCheck(t, 4, c.secrets, func(t *testing.T, w *testCluster) {
					for id := range strings.FieldsSeq(c.down) {
						w.nodes[id].kill()
					}
					started := strings.Fields(c.order)
					if pause > time.Second {
						for _, id := range started[1:] {
							w.nodes[id].setDial(refuse)
						}
					}
					var ends []func()
					for _, id := range started {
						w.nodes[id].setDial(nil)
						ends = append(ends, w.run(pause, id))
					}
					time.Sleep(20 * time.Second)
					if want == "" {
						want = c.late
					}
					if got := w.settledIDs(); got != want {
						t.Errorf("settled nodes: %q, want %q", got, want)
					}
					for _, end := range ends {
						end()
					}
				})
			})
		}
	}
}

// The winner among nodes that all reject each other also takes the others' tenants.
func TestTieBreakWinnerOwnsAllTenants(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		defer w.run(time.Second, "node-0", "node-1")()
		key := w.tenantRanked("node-1", "node-0")
		if got := w.post("node-0", key, "x"); got.body != "node-0" {
			t.Errorf("%d %s", got.StatusCode, got.body)
		}
		got := w.post("node-1", key, "y").refused(t, 503)
		if !strings.Contains(got.Error, "AQUIFER_PEER_SECRET") || !strings.Contains(got.Error, "broken") {
			t.Errorf("%+v", got)
		}
		w.took("y")
	})
}

// The check usually asks only one member, however large the cluster is.
func TestAuthCheckAsksOnePeer(t *testing.T) {
	withAuthCheck(t, 5, nil, func(t *testing.T, w *testCluster) {
		defer w.run(time.Microsecond, "node-0")()
		time.Sleep(10*time.Second + time.Millisecond)
		seen := 0
		for _, h := range w.nodes {
			seen += h.count(&h.seen)
		}
		const checks, probesOfSilence = 11, 3*4 + 1 // the other three members get no traffic
		if seen < checks || seen > checks+probesOfSilence {
			t.Errorf("%d requests in 10 s", seen)
		}
	})
}

// A hanging member neither blocks the check nor counts as a rejection.
func TestAuthCheckIgnoresHangingPeers(t *testing.T) {
	withAuthCheck(t, 3, nil, func(t *testing.T, w *testCluster) {
		w.nodes["node-1"].setDial(hang)
		defer w.run(3*time.Second, "node-0")()
		if got := w.settledIDs(); got != "node-0" {
			t.Errorf("settled nodes: %q", got)
		}
		w.nodes["node-2"].setDial(hang)
		time.Sleep(10 * time.Second)
		if got := w.settledIDs(); got != "node-0" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// If a member's address leads back to this node, this node's own rejection of the probe does not count.
func TestAuthCheckIgnoresAddressOfSelf(t *testing.T) {
	withAuthCheck(t, 2, nil, func(t *testing.T, w *testCluster) {
		w.fleet.View("node-0").Edit(func(r *cluster.Roster) { r.Members[1].Address = r.Self.Address })
		defer w.run(time.Millisecond, "node-0")()
		for range 50 {
			if got := w.settledIDs(); got != "node-0" {
				t.Fatalf("settled nodes: %q", got)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// A response from something other than the member, such as a proxy in front of a dead node, does not count as acceptance.
func TestAuthCheckIgnoresProxyResponses(t *testing.T) {
	for _, status := range []int{401, 404, 500, 502, 503, 504} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			withAuthCheck(t, 3, map[string]string{"node-2": "a secret of its own"}, func(t *testing.T, w *testCluster) {
				proxy := http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(status) })
				w.nodes["node-1"].front = proxy
				defer w.run(time.Millisecond, "node-0", "node-2")()
				for range 100 {
					if got := w.settledIDs(); got != "node-0" {
						t.Fatalf("settled nodes: %q", got)
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		})
	}
}

// A rejecting node with a lower ID that is unready for its own reasons does not block the other node forever.
func TestYieldToUnreadyPeerTimesOut(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		w.fleet.Unsettle("node-0", errors.New("its disk is full"))
		defer w.run(time.Millisecond, "node-0", "node-1")()
		time.Sleep(time.Second)
		if got := w.settledIDs(); got != "" {
			t.Errorf("settled nodes: %q", got)
		}
		time.Sleep(time.Minute)
		if got := w.settledIDs(); got != "node-1" {
			t.Errorf("settled nodes: %q", got)
		}
		w.fleet.Unsettle("node-0", nil)
		time.Sleep(time.Minute)
		if got := w.settledIDs(); got != "node-1" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// A node does not yield to a draining peer.
func TestNoYieldToDrainingPeer(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		defer w.run(time.Millisecond, "node-0", "node-1")()
		w.fleet.Drain("node-0")
		time.Sleep(2 * time.Second)
		if got := w.settledIDs(); got != "node-1" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// A rejected node does not mistake a briefly hanging peer for a dead one.
func TestRejectedNodeStaysUnreadyWhilePeersAreSlow(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		defer w.run(time.Millisecond, "node-0", "node-1")()
		for range 5 {
			w.nodes["node-0"].hold(8 * time.Second)
			for range 80 {
				if got := w.settledIDs(); got != "node-0" {
					t.Fatalf("settled nodes: %q", got)
				}
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(2 * time.Second)
		}
		w.nodes["node-0"].hold(time.Hour)
		time.Sleep(time.Minute)
		if got := w.settledIDs(); got != "node-1" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// A node yields to a peer that rejects its signature and then hangs, because that peer may be serving.
func TestYieldToPeerThatRejectsThenHangs(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-0": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		w.nodes["node-1"].front = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Aquifer-Peer-Signature") == "" {
				<-r.Context().Done()
				return
			}
			rw.Header().Set("X-Aquifer-Peer-Refused", "broken")
			rw.WriteHeader(http.StatusUnauthorized)
		})
		defer w.run(9*time.Second, "node-0")()
		if got := w.settledIDs(); got != "" {
			t.Errorf("settled nodes: %q", got)
		}
		time.Sleep(10 * time.Second)
		if got := w.settledIDs(); got != "node-0" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// Time spent unsettled does not count toward the yield timeout.
func TestYieldTimeoutRestartsAfterUnsettled(t *testing.T) {
	withAuthCheck(t, 2, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		lost := errors.New("its disk is full")
		w.fleet.Unsettle("node-0", lost)
		defer w.run(5*time.Second, "node-1")()
		w.fleet.Unsettle("node-1", lost)
		time.Sleep(time.Minute)
		w.fleet.Unsettle("node-1", nil)
		time.Sleep(5 * time.Second)
		if got := w.settledIDs(); got != "" {
			t.Errorf("settled nodes: %q", got)
		}
		time.Sleep(10 * time.Second)
		if got := w.settledIDs(); got != "node-1" {
			t.Errorf("settled nodes: %q", got)
		}
	})
}

// The member that last accepted the signature is asked first. If the next member in ID order rejects it, the rest are polled only
// once.
func TestAuthCheckRemembersAcceptingPeer(t *testing.T) {
	withAuthCheck(t, 9, map[string]string{"node-1": "a secret of its own"}, func(t *testing.T, w *testCluster) {
		dials := func() (all int) {
			for _, h := range w.nodes {
				all += h.count(&h.dials)
			}
			return all
		}
		for _, id := range []string{"node-0", "node-1"} { // a node that all peers reject polls them over the same connections
			defer w.run(time.Second/2, id)()
			time.Sleep(5 * time.Second) // the probes of silence connect to every member
			before := dials()
			time.Sleep(time.Minute)
			if n := dials() - before; n > 1 {
				t.Errorf("%d new connections in a minute, of %s", n, id)
			}
		}
	})
}
