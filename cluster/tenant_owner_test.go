package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/internal/clustertest"
)

// newOwners returns the Owners of node-0 in a fleet.
func newOwners(f *clustertest.Fleet) *cluster.Owners {
	return cluster.NewOwners(cluster.OwnersConfig{View: f.View("node-0")})
}

func ownerOf(t *testing.T, o *cluster.Owners, key string, tried ...string) cluster.Owner {
	t.Helper()
	got, err := o.Of(t.Context(), key, tried)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestOwnerIsTopRanked(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(5)...)
	o, members := newOwners(f), f.View("node-0").Roster().Members
	for range 2 { // once computed, once cached
		for i := range 200 {
			ranked := cluster.Rank(members, tenant(i))
			for n := range ranked {
				got := ownerOf(t, o, tenant(i), ids(ranked[:n])...)
				if got.Member != ranked[n] || got.Local != (got.ID == "node-0") {
					t.Fatalf("%s after %d tries: got %+v, want %+v", tenant(i), n, got, ranked[n])
				}
			}
			if _, err := o.Of(t.Context(), tenant(i), ids(ranked)); !errors.Is(err, cluster.ErrNobody) {
				t.Fatalf("all were tried: %v", err)
			}
		}
	}
}

func TestEmptyKeyIsOwnedLocally(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	f.Unsettle("node-0", cluster.ErrAlone)
	if got := ownerOf(t, newOwners(f), ""); !got.Local || got.ID != "node-0" {
		t.Errorf("got %+v", got)
	}
}

// Others ignores draining members and is false while the node is unsettled. It counts pruned members.
func TestOthersCountsActiveMembers(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	o := newOwners(f)
	others := func(want bool, when string) {
		t.Helper()
		if o.Others() != want {
			t.Errorf("%s: %v", when, !want)
		}
	}
	f.Drain("node-0")
	o.Prune(t.Context(), "node-1", "")
	o.Prune(t.Context(), "node-2", "")
	others(true, "two are passed over")
	f.Drain("node-1")
	f.Unsettle("node-0", cluster.ErrAlone)
	others(false, "nothing is known")
	f.Unsettle("node-0", nil)
	others(true, "one is active")
	f.Drain("node-2")
	others(false, "all drain")
}

func TestOfFailsWhileUnsettled(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	f.Unsettle("node-0", cluster.ErrAlone)
	_, err := newOwners(f).Of(t.Context(), "ada", nil)
	if _, ok := errors.AsType[*cluster.UnsettledError](err); !ok || !errors.Is(err, cluster.ErrAlone) {
		t.Errorf("got %v", err)
	}
}

func TestDrainingMembersOwnNothing(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	o := newOwners(f)
	before := make(map[int]string)
	for i := range 300 {
		before[i] = ownerOf(t, o, tenant(i)).ID
	}
	f.Drain("node-0") // the node that decides
	for i := range 300 {
		got := ownerOf(t, o, tenant(i)).ID
		if got == "node-0" || before[i] != "node-0" && got != before[i] {
			t.Fatalf("%s went from %s to %s", tenant(i), before[i], got)
		}
	}
	f.Drain("node-1")
	f.Drain("node-2")
	if _, err := o.Of(t.Context(), "ada", nil); !errors.Is(err, cluster.ErrNobody) {
		t.Errorf("all drain: %v", err)
	}
}

// keyOf returns a key that the given member owns while all members are present.
func keyOf(t testing.TB, v cluster.View, owner string) string {
	t.Helper()
	for i := range 10_000 {
		if cluster.Rank(v.Roster().Members, tenant(i))[0].ID == owner {
			return tenant(i)
		}
	}
	t.Fatalf("%s owns nothing", owner)
	return ""
}

func TestPrunedMemberIsSkippedUntilTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := clustertest.NewFleet(clustertest.Nodes(3)...)
		o := newOwners(f)
		key := keyOf(t, f.View("node-0"), "node-1")
		o.Prune(t.Context(), "node-1", key)
		if got := ownerOf(t, o, key).ID; got == "node-1" || !slices.Equal(o.Pruned(), []string{"node-1"}) {
			t.Errorf("the owner is %s, pruned are %v", got, o.Pruned())
		}
		time.Sleep(30*time.Second - 1)
		if got := ownerOf(t, o, key).ID; got == "node-1" {
			t.Error("the prune ended too soon")
		}
		time.Sleep(time.Nanosecond)
		if got := ownerOf(t, o, key).ID; got != "node-1" || len(o.Pruned()) != 0 {
			t.Errorf("the owner is %s, pruned are %v", got, o.Pruned())
		}
	})
}

func TestPruneEndsWhenMemberRespondsOrChanges(t *testing.T) {
	for name, sign := range map[string]func(*clustertest.Fleet, *cluster.Owners){
		"heard": func(_ *clustertest.Fleet, o *cluster.Owners) { o.Heard("node-1") },
		"another address": func(f *clustertest.Fleet, _ *cluster.Owners) {
			f.Set(cluster.Member{ID: "node-1", Address: "http://new"})
		},
		"another version, as it is": func(f *clustertest.Fleet, _ *cluster.Owners) { f.Set(cluster.Member{ID: "node-1", Version: "2"}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := clustertest.NewFleet(clustertest.Nodes(3)...)
			o := newOwners(f)
			key := keyOf(t, f.View("node-0"), "node-1")
			o.Prune(t.Context(), "node-1", key)
			o.Prune(t.Context(), "nobody", key)
			f.Set(cluster.Member{ID: "node-1", ActiveTenants: 7})
			if got := ownerOf(t, o, key).ID; got == "node-1" {
				t.Error("a change of load ended the prune")
			}
			sign(f, o)
			if got := ownerOf(t, o, key).ID; got != "node-1" {
				t.Errorf("the owner is %s", got)
			}
		})
	}
}

func TestPrunedMemberIsLastResort(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(2)...)
	f.Drain("node-0")
	o := newOwners(f)
	o.Prune(t.Context(), "node-1", "ada")
	if got := ownerOf(t, o, "ada").ID; got != "node-1" {
		t.Errorf("the owner is %s", got)
	}
}

func TestOwnersFollowTheView(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(4)...)
	o := newOwners(f)
	check := func() {
		t.Helper()
		for i := range 300 {
			got, want := ownerOf(t, o, tenant(i)).Member, cluster.Rank(f.View("node-0").Roster().Members, tenant(i))[0]
			if want.ActiveTenants = got.ActiveTenants; got != want {
				t.Fatalf("%s: got %+v, want %+v", tenant(i), got, want)
			}
		}
	}
	check()
	for _, step := range []func(){
		func() { f.Drain("node-2") },
		func() { f.Kill("node-2") },
		func() { f.Drain("node-3") },
		func() { f.Set(cluster.Member{ID: "node-2", Address: "http://elsewhere"}) },
		func() { f.Set(cluster.Member{ID: "node-1", Capacity: 300}) },
		func() { f.Set(cluster.Member{ID: "node-1", Capacity: 300, ActiveTenants: 9}) },
	} {
		step()
		check()
	}
}

// A member that drops out unannounced keeps its tenants until its grace period ends or it is pruned.
func TestMissingMemberHasGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := clustertest.NewFleet(clustertest.Nodes(3)...)
		o := newOwners(f)
		key := keyOf(t, f.View("node-0"), "node-1")
		check := func(when string, there bool) {
			t.Helper()
			if got := ownerOf(t, o, key).ID; (got == "node-1") != there {
				t.Errorf("%s: the owner is %s", when, got)
			}
		}
		check("before", true)
		f.Kill("node-1")
		check("just gone", true)
		time.Sleep(30*time.Second - 1)
		check("a little later", true)
		o.Heard("node-1")
		time.Sleep(30*time.Second - 1)
		check("a little after a sign of life", true)
		time.Sleep(time.Nanosecond)
		check("much later", false)

		f.Set(cluster.Member{ID: "node-1"})
		check("back", true)
		f.Kill("node-1")
		check("gone again", true)
		o.Prune(t.Context(), "node-1", key)
		check("found unreachable", false)
		time.Sleep(time.Minute)
		check("forgotten", false)

		f.Set(cluster.Member{ID: "node-1"})
		f.Drain("node-1")
		check("draining", false)
		f.Kill("node-1")
		check("gone after it drained", false)
	})
}

// Lookups stay correct when the cache overflows and for keys that are too long to cache.
func TestManyAndLongKeys(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	o := newOwners(f)
	for i := range 200_000 {
		ownerOf(t, o, tenant(i))
	}
	for i := range 200 {
		long := strings.Repeat(tenant(i), 100)
		for _, key := range []string{tenant(i), long, long} {
			if got, want := ownerOf(t, o, key).ID, cluster.Rank(f.View("node-0").Roster().Members, key)[0].ID; got != want {
				t.Fatalf("%.20s: got %s, want %s", key, got, want)
			}
		}
	}
}

// fakePlacement is a scripted Placement that records its calls.
type fakePlacement struct {
	cluster.Placement
	owner    string
	then     string // the owner after a release; empty keeps the same owner
	ranked   []string
	released []string
}

func (p *fakePlacement) Place(_ context.Context, _ string, rank func() []cluster.Member) (cluster.Member, bool) {
	p.ranked = ids(rank())
	return cluster.Member{ID: p.owner, Address: "http://" + p.owner}, p.owner != ""
}

func (p *fakePlacement) Release(_ context.Context, key, owner string) {
	p.released = append(p.released, key+" "+owner)
	p.owner = cmp.Or(p.then, p.owner)
}

func TestPlacementOverridesRanking(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	p := &fakePlacement{owner: "node-2"}
	o := cluster.NewOwners(cluster.OwnersConfig{View: f.View("node-0"), Placement: p})
	key := keyOf(t, f.View("node-0"), "node-1")
	ranked := ids(cluster.Rank(f.View("node-0").Roster().Members, key))
	if got := ownerOf(t, o, key); got.ID != "node-2" || got.Local || !slices.Equal(p.ranked, ranked) {
		t.Errorf("got %+v of %v", got, p.ranked)
	}
	if p.owner = "node-0"; !ownerOf(t, o, key).Local {
		t.Error("Local is false for this node")
	}
	o.Prune(t.Context(), "node-0", key)
	if want := []string{key + " node-0"}; !slices.Equal(p.released, want) {
		t.Errorf("released %q, want %q", p.released, want)
	}
	if got := ownerOf(t, o, key, "node-0").ID; got != "node-1" || slices.Contains(p.ranked, "node-0") {
		t.Errorf("a tried member was chosen or ranked: %s of %v", got, p.ranked)
	}
	if p.owner = ""; ownerOf(t, o, key).ID != "node-1" {
		t.Error("want the top-ranked member when the placement has no owner")
	}
}

// A Placement returns the assigned owner even if it was tried. Successor releases that assignment, so that all nodes see the new
// owner. It releases nothing if there is no successor.
func TestSuccessorReleasesTriedOwner(t *testing.T) {
	f := clustertest.NewFleet(clustertest.Nodes(3)...)
	p := &fakePlacement{owner: "node-0"}
	o := cluster.NewOwners(cluster.OwnersConfig{View: f.View("node-0"), Placement: p})
	succeeds := func(want string, released int, tried ...string) {
		t.Helper()
		if got, err := o.Successor(t.Context(), "u", tried); err != nil || got.ID != want || len(p.released) != released {
			t.Errorf("without %q: %s, %v, and released was %q", tried, got.ID, err, p.released)
		}
	}
	succeeds("node-0", 0)
	succeeds("node-0", 0, "node-1")
	p.then = "node-2"
	succeeds("node-2", 1, "node-1", "node-0")
	succeeds("node-2", 1, "node-1", "node-0")
	if got := p.released[0]; got != "u node-0" {
		t.Errorf("released %s", got)
	}
	if _, err := o.Successor(t.Context(), "u", []string{"node-0", "node-1", "node-2"}); !errors.Is(err, cluster.ErrNobody) || len(p.released) != 1 {
		t.Errorf("without all: %v, and released was %q", err, p.released)
	}
	if out := o.Pruned(); len(out) != 0 {
		t.Errorf("pruned members: %q", out)
	}
}
