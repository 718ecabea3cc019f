package valkey_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// outage is the length of a Valkey outage. It outlasts both heartbeats and promises.
const outage = 3 * short / 2

// fleet is a set of nodes that can request each other's assent.
type fleet struct {
	t        *testing.T
	server   *valkeytest.Server
	registry *prometheus.Registry // metrics of node a

	mu    sync.Mutex // guards all below
	nodes map[string]*node
	votes map[string]func() (cluster.Assent, error) // scripted votes by node; without an entry the node votes itself
	asked map[string]int                            // number of assent requests by node
}

// newFleet starts nodes with the given IDs, each with its own Valkey user and a small capacity. timeout bounds their Valkey
// calls. Tests that kill Valkey need a short one, because the client keeps reconnecting until it expires.
func newFleet(t *testing.T, timeout time.Duration, ids ...string) *fleet {
	t.Helper()
	f := &fleet{
		t: t, server: valkeytest.Start(t), registry: prometheus.NewRegistry(),
		nodes: map[string]*node{}, votes: map[string]func() (cluster.Assent, error){}, asked: map[string]int{},
	}
	for _, id := range ids {
		f.server.Do("ACL", "SETUSER", id, "on", ">secret", "~*", "+@all")
		url := fmt.Sprintf("valkey://%s:secret@%s", id, f.server.Addr)
		c := config(t, url, member(id, 5))
		c.Link, c.TTL, c.Ask = linked(t, url, timeout), short, f.ask
		if id == "a" {
			c.Registerer = f.registry
		}
		n := start(t, c)
		f.mu.Lock()
		f.nodes[id] = n
		f.mu.Unlock()
	}
	for _, n := range f.nodes {
		n.sees(len(ids))
	}
	return f
}

func (f *fleet) ask(_ context.Context, m cluster.Member) (cluster.Assent, error) {
	f.mu.Lock()
	n, word := f.nodes[m.ID], f.votes[m.ID]
	f.asked[m.ID]++
	f.mu.Unlock()
	if word != nil {
		return word()
	}
	return n.Assent(), nil
}

// says scripts a node's response to assent requests.
func (f *fleet) says(id string, word cluster.Assent, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.votes[id] = func() (cluster.Assent, error) { return word, err }
}

// askedAgain waits until a node has been asked again and its vote has been processed.
func (f *fleet) askedAgain(id string) {
	f.t.Helper()
	count := func() int {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.asked[id]
	}
	before := count()
	valkeytest.Until(f.t, func() error {
		if n := count(); n < before+3 { // one of the two other nodes has then asked twice, so its first round is complete
			return fmt.Errorf("%s was asked %d times", id, n-before)
		}
		return nil
	})
}

// cut disconnects nodes from Valkey, or reconnects them if lost is false.
func (f *fleet) cut(lost bool, ids ...string) {
	for _, id := range ids {
		f.server.Do("ACL", "SETUSER", id, map[bool]string{true: "off", false: "on"}[lost])
		f.server.Do("CLIENT", "KILL", "USER", id)
	}
}

// stale waits until the node is settled and the staleness of its roster equals want.
func (n *node) stale(want bool) {
	n.t.Helper()
	valkeytest.Until(n.t, func() error {
		if r := n.Roster(); r.Unsettled != nil || r.Stale.IsZero() == want {
			return fmt.Errorf("stale since %v, unsettled: %w", r.Stale, r.Unsettled)
		}
		return nil
	})
}

// settledFor checks that the nodes stay settled and lose no members for the duration d.
func (f *fleet) settledFor(d time.Duration, ids ...string) {
	f.t.Helper()
	wait := func() { <-time.After(d) }
	for _, id := range ids {
		inner := wait
		wait = func() { f.nodes[id].neverUnsettled(inner) }
	}
	wait()
}

// tenantsOf assigns n tenants, has every node look them up, and returns their owners.
func (f *fleet) tenantsOf(n int) map[string]string {
	f.t.Helper()
	owners := map[string]string{}
	for i := range n {
		key := strconv.Itoa(i)
		for _, n := range f.nodes {
			owners[key] = n.assigned(f.server, key)
		}
	}
	return owners
}

// agree checks that all nodes report the given owners.
func (f *fleet) agree(owners map[string]string) {
	f.t.Helper()
	for key, want := range owners {
		for id, n := range f.nodes {
			if got := n.owner(key); got != want {
				f.t.Errorf("node %s: owner of %s is %s, want %s", id, key, got, want)
			}
		}
	}
}

// If no node reaches Valkey, all keep serving with their last known state, and no tenant moves when Valkey recovers.
func TestAllNodesKeepServingDuringOutage(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct{ begin, end func(*valkeytest.Server) }{
		"killed and back without its data": {(*valkeytest.Server).Kill, (*valkeytest.Server).Restart},
		"paused":                           {(*valkeytest.Server).Pause, (*valkeytest.Server).Resume},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, soon, "a", "b", "c")
			owners := f.tenantsOf(30) // more than the total capacity, so that owners differ from the ranking
			before := time.Now().Add(-short).Unix()
			fault.begin(f.server)
			f.settledFor(outage, "a", "b", "c")
			for _, n := range f.nodes {
				n.stale(true)
			}
			f.agree(owners)
			for i := range 10 {
				key := "new " + strconv.Itoa(i)
				owners[key] = cluster.Rank(f.nodes["a"].Roster().Members, key)[0].ID
			}
			f.agree(owners)
			if since := gauge(t, f.registry, "aquifer_cluster_stale_since_timestamp_seconds"); since < float64(before) {
				t.Errorf("stale since %v", since)
			}
			if name != "paused" { // a killed server loses its users
				fault.end(f.server)
				for id := range f.nodes {
					f.server.Do("ACL", "SETUSER", id, "on", ">secret", "~*", "+@all")
				}
			} else {
				fault.end(f.server)
			}
			for _, n := range f.nodes {
				n.stale(false)
				n.sees(3)
			}
			f.agree(owners)
			if since := gauge(t, f.registry, "aquifer_cluster_stale_since_timestamp_seconds"); since != 0 {
				t.Errorf("stale since %v", since)
			}
			valkeytest.Until(t, func() error {
				if keys, _ := f.server.Do("KEYS", "aqueduct:assignment:*").AsStrSlice(); len(keys) != len(owners) {
					return fmt.Errorf("%d assignments are back, want %d", len(keys), len(owners))
				}
				return nil
			})
		})
	}
}

// A node that loses Valkey while another node still reaches it stops serving, and the other node takes over.
func TestNodesWithoutValkeyStopIfOneReachesIt(t *testing.T) {
	t.Parallel()
	f := newFleet(t, long, "a", "b", "c")
	f.tenantsOf(9)
	f.cut(true, "a", "b")
	f.nodes["a"].unsettled("")
	f.nodes["b"].unsettled("")
	f.nodes["c"].sees(1)
	owners := map[string]string{}
	for i := range 9 {
		owners[strconv.Itoa(i)] = f.nodes["c"].assigned(f.server, strconv.Itoa(i))
	}
	f.cut(true, "c") // now no node reaches Valkey, but only c has current state
	f.settledFor(outage, "c")
	f.nodes["c"].stale(true)
	for _, id := range []string{"a", "b"} {
		if _, err := f.nodes[id].owners().Of(t.Context(), "1", nil); err == nil {
			t.Errorf("%s, which was replaced, names an owner", id)
		}
	}
	f.cut(false, "a", "b", "c")
	for _, n := range f.nodes {
		n.sees(3)
		n.stale(false)
	}
	for key, want := range owners {
		for id, n := range f.nodes {
			if got := n.assigned(f.server, key); got != want {
				t.Errorf("node %s: owner of %s is %s, want %s", id, key, got, want)
			}
		}
	}
}

// A node stops serving if another member's vote is unknown.
func TestUnknownVoteStopsServing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, soon, "a", "b")
	f.says("b", "", errors.New("no answer"))
	f.server.Kill()
	f.nodes["a"].unsettled("has not responded for " + short.String())
}

// A member that has voted Left does not have to respond again.
func TestLeftVoteIsPermanent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, soon, "a", "b", "c")
	f.server.Kill()
	f.says("c", cluster.Left, nil)
	f.nodes["a"].stale(true)
	if err := f.nodes["b"].Announce(t.Context(), cluster.Draining); err == nil {
		t.Error("Announce succeeded without Valkey")
	}
	f.askedAgain("b")
	f.says("b", "", errors.New("no answer"))
	f.says("c", "", errors.New("no answer"))
	f.settledFor(outage, "a")
	f.nodes["a"].stale(true)
}

// A refused connection counts as a promise only briefly, because an unreachable new process could take over.
func TestRefusedVoteIsTemporary(t *testing.T) {
	t.Parallel()
	f := newFleet(t, soon, "a", "b")
	f.says("b", cluster.Refused, nil)
	f.server.Kill()
	f.settledFor(outage, "a")
	f.nodes["a"].stale(true)
	f.says("b", "", errors.New("no answer"))
	f.nodes["a"].unsettled("has not responded for " + short.String())
}

// The first node to reach Valkey again takes over no tenants while its promise holds, and the others stop serving when it ends.
func TestFirstRecoveredNodeKeepsItsPromise(t *testing.T) {
	t.Parallel()
	f := newFleet(t, long, "a", "b")
	owners := f.tenantsOf(20)
	f.cut(true, "a", "b")
	f.settledFor(outage, "a", "b")
	f.cut(false, "b")
	taken := func() (moved bool) {
		for key, was := range owners {
			if o, err := f.nodes["b"].owners().Of(t.Context(), key, nil); err == nil && was == "a" && o.ID == "b" {
				return true
			}
		}
		return false
	}
	valkeytest.Until(t, func() error {
		moved := taken() // must be read before a's state
		_, err := f.nodes["a"].owners().Of(t.Context(), "0", nil)
		switch {
		case moved && err == nil:
			t.Fatal("b took over while a was still serving")
		case !moved:
			return errors.New("b has not taken over")
		}
		return nil
	})
}

// Once a node has promised a peer to take over no tenant, it discards Valkey's reply to an assignment that it requested earlier.
func TestPromiseDiscardsAssignmentInFlight(t *testing.T) {
	t.Parallel()
	f := newFleet(t, long, "a", "b")
	b := f.nodes["b"]
	var asked time.Time
	promised := func() error {
		if asked = time.Now(); b.Assent() != cluster.Assented {
			return errors.New("b does not promise")
		}
		return nil
	}
	tries := 0
	valkeytest.Until(t, func() error {
		tries++
		key := strconv.Itoa(tries)
		f.cut(true, "b")
		m, named := b.Place(t.Context(), key, func() []cluster.Member {
			valkeytest.Until(t, promised)
			f.cut(false, "b")
			return []cluster.Member{member("a", 5)}
		})
		late := time.Since(asked) >= short/valkey.MinBeats
		switch {
		case f.server.Get(assignmentOf(key)) == "":
			f.cut(false, "b")
			return errors.New("valkey has not been asked")
		case named && late:
			return errors.New("the answer has come when the promise was over")
		case named:
			t.Errorf("%s is the owner", m.ID)
		}
		return nil
	})
}

func gauge(t *testing.T, reg *prometheus.Registry, name string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no %s", name)
	return 0
}
