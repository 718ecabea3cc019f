package valkey_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// Without Valkey, active tenants keep their cached owners, and a new tenant goes to the top-ranked member.
func TestActiveTenantsAreServedFromCache(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	reg := prometheus.NewRegistry()
	c := rareHeartbeats(t, s, member("a", 10))
	c.Registerer = reg
	c.Link = linked(t, s.URL(), 5*time.Second) // the lookup of the new tenant waits this long
	fakes{s, t}.put("b", "active", 1000, 0)
	n := start(t, c)
	n.sees(2)
	owners := make(map[string]string)
	for i := range 40 {
		owners[strconv.Itoa(i)] = n.owner(strconv.Itoa(i))
	}
	s.Kill()
	for range 100 {
		for key, want := range owners {
			if got := n.owner(key); got != want {
				t.Fatalf("owner of %s is %s, want %s", key, got, want)
			}
		}
	}
	first := cluster.Rank(n.Roster().Members, "new")[0].ID
	if got := n.owner("new"); got != first {
		t.Errorf("owner of a new tenant is %s, want the top-ranked %s", got, first)
	}
	for from, want := range map[string]float64{"cache": 4000, "valkey": 40, "nobody": 1} {
		if got := counter(t, reg, "aquifer_cluster_placements_total", from); got != want {
			t.Errorf("%v from %s, want %v", got, from, want)
		}
	}
}

// An assignment lasts while its tenant has requests or work, and is then released.
func TestAssignmentIsRenewedUntilIdle(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	var busy atomic.Bool
	busy.Store(true)
	c := config(t, s.URL(), member("a", 10))
	c.Idle = 4 * time.Second // long enough to survive a stall of the test process
	c.Busy = func(key string) bool { return key == "busy" && busy.Load() }
	n := start(t, c)
	n.sees(1)
	long := strings.Repeat("x", 1000)
	for _, key := range []string{"busy", "idle", long, cluster.SharedKey("k")} {
		n.owner(key)
	}
	f := fakes{s, t}
	valkeytest.Until(t, func() error {
		if got := f.tenants("a"); got != 1 {
			return errors.New(strconv.Itoa(got) + " tenants are there")
		}
		return nil
	})
	// The busy tenant stays assigned far beyond the first TTL.
	for range 40 {
		before, _ := s.Do("GET", "aqueduct:instance:a").ToString()
		valkeytest.Until(t, func() error {
			if s.Get("aqueduct:instance:a") == before {
				return errors.New("no new heartbeat")
			}
			return nil
		})
	}
	if got := f.tenants("a"); got != 1 {
		t.Errorf("%d tenants are there", got)
	}
	busy.Store(false)
	valkeytest.Until(t, func() error {
		if keys, _ := s.Do("KEYS", "aqueduct:assignment:*").AsStrSlice(); len(keys) != 0 {
			return errors.New("an idle tenant was not released")
		}
		return nil
	})
}

// A node keeps a tenant with recovered or handed-off jobs while the jobs last, if Valkey assigns the tenant to it. It does not
// touch other nodes' tenants or unassigned tenants.
func TestTenantsWithRecoveredWorkAreAdopted(t *testing.T) {
	t.Parallel()
	f := fakes{valkeytest.Start(t), t}
	f.put("b", "active", 10, 0)
	names := map[string]string{}
	for key, owner := range map[string]string{"mine": "a", "theirs": "b", "nobodys": ""} {
		sum := sha256.Sum256([]byte(key))
		names[key] = "aqueduct:assignment:" + hex.EncodeToString(sum[:])
		if owner != "" {
			f.Do("SET", names[key], owner, "PX", "3000")
		}
	}
	f.Do("PERSIST", names["mine"]) // no expiry until the node renews it, however late that is
	var works atomic.Bool
	works.Store(true)
	c := config(t, f.URL(), member("a", 10))
	c.Idle = 4 * time.Second // long enough to survive a stall of the test process
	c.Busy = func(string) bool { return works.Load() }
	c.Work = func() iter.Seq[string] { return slices.Values([]string{"mine", "theirs", "nobodys"}) }
	start(t, c)
	valkeytest.Until(t, func() error {
		if f.Get(names["theirs"]) != "" {
			return errors.New("another node's assignment has not expired")
		}
		return nil
	})
	valkeytest.Until(t, func() error {
		if left, _ := f.Do("PTTL", names["mine"]).AsInt64(); left < 0 {
			return errors.New("the assignment is not renewed")
		}
		return nil
	})
	if got := f.Get(names["mine"]); got != "a" {
		t.Errorf("the node has lost its tenant to %q", got)
	}
	if got := f.Get(names["nobodys"]); got != "" {
		t.Errorf("an unassigned tenant went to %q", got)
	}
	works.Store(false)
	valkeytest.Until(t, func() error {
		if f.Get(names["mine"]) != "" {
			return errors.New("an idle tenant was not released")
		}
		return nil
	})
}

// An owner whose tenant was reassigned notices at its next renewal.
func TestRenewalDetectsReassignment(t *testing.T) {
	t.Parallel()
	f := fakes{valkeytest.Start(t), t}
	a := start(t, config(t, f.URL(), member("a", 10)))
	a.sees(1)
	if got := a.owner("u"); got != "a" {
		t.Fatal(got)
	}
	f.put("b", "active", 10, 0)
	keys, _ := f.Do("KEYS", "aqueduct:assignment:*").AsStrSlice()
	f.Do("SET", keys[0], "b")
	a.sees(2)
	valkeytest.Until(t, func() error {
		if got := a.owner("u"); got != "b" {
			return errors.New("the owner is still " + got)
		}
		return nil
	})
}

// An assignment key of the wrong type does not prevent the renewal of other tenants.
func TestWrongTypeAssignmentDoesNotBlockRenewal(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	a := start(t, config(t, s.URL(), member("a", 10)))
	a.sees(1)
	a.owner("u")
	a.owner("v")
	s.Do("DEL", assignmentOf("v"))
	s.Do("LPUSH", assignmentOf("v"), "x")
	s.Do("PERSIST", assignmentOf("u"))
	valkeytest.Until(t, func() error {
		if left, _ := s.Do("PTTL", assignmentOf("u")).AsInt64(); left < 0 {
			return errors.New("the assignment is not renewed")
		}
		return nil
	})
	if got := a.owner("v"); got != "a" {
		t.Errorf("the owner is %q", got)
	}
}

// An assignment key of the wrong type does not prevent the release of other tenants.
func TestWrongTypeAssignmentDoesNotBlockRelease(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	c := config(t, s.URL(), member("a", 100))
	c.Idle = time.Second
	a := start(t, c)
	a.sees(1)
	a.owner("strange")
	var names []string
	for i := range 20 {
		key := strconv.Itoa(i)
		a.owner(key)
		names = append(names, assignmentOf(key))
	}
	s.Do("DEL", assignmentOf("strange"))
	s.Do("LPUSH", assignmentOf("strange"), "x")
	valkeytest.Until(t, func() error {
		for _, name := range names {
			if s.Do("PERSIST", name); s.Get(name) != "" { // PERSIST keeps the key from expiring on its own
				return errors.New("an idle tenant was not released")
			}
		}
		return nil
	})
}

// A lookup waits for a hanging Valkey no longer than the call timeout.
func TestPlaceTimesOutOnHangingValkey(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	c := rareHeartbeats(t, s, member("a", 10))
	c.Link = linked(t, s.URL(), soon)
	n := start(t, c)
	n.sees(1)
	s.Pause()
	for i := range 20 {
		if got := n.owner("new " + strconv.Itoa(i)); got != "a" {
			t.Errorf("owner %s", got)
		}
	}
	s.Resume()
}

// An owner keeps its tenants if Valkey loses all data just before a renewal.
func TestDataLostBeforeARenewal(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	renews, lost := make(chan struct{}), make(chan struct{})
	var once sync.Once
	c := config(t, s.URL(), member("a", 10))
	c.Idle = time.Millisecond // makes the node call Busy before it renews
	c.Busy = func(string) bool {
		once.Do(func() {
			close(renews)
			select {
			case <-lost:
			case <-t.Context().Done():
			}
		})
		return true
	}
	n := start(t, c)
	n.sees(1)
	n.owner("u")
	<-renews
	s.Do("FLUSHALL")
	close(lost)
	valkeytest.Until(t, func() error {
		if got := s.Get(assignmentOf("u")); got != "a" {
			return fmt.Errorf("the owner is %q", got)
		}
		return nil
	})
}
