package keylookup

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// roles returns the witnesses of a request's tenant, and the other nodes.
func roles(nodes []*testNode, r job.Request) (witnesses, others []*testNode) {
	first := int(uint64(tenantOf(r.Key())) % uint64(len(nodes)))
	ring := slices.Concat(nodes[first:], nodes[:first])
	return ring[:witnessCount], ring[witnessCount:]
}

func lookupsAt(nodes []*testNode) (sum int64) {
	for _, n := range nodes {
		sum += n.lookups.Swap(0)
	}
	return sum
}

func TestNewTenantCostsThreeLookupsInAClusterOfAnySize(t *testing.T) {
	for _, size := range []int{4, 9} {
		group(t, size, func(t *testing.T, nodes []*testNode) {
			for _, r := range []job.Request{keyOf("ada", "1"), {UserID: "ada", KeyName: "1", Scope: job.ScopeShared}} {
				_, others := roles(nodes, r)
				others[0].submit(r, "accepted", 0)
				if got := lookupsAt(nodes); got != witnessCount {
					t.Errorf("%d nodes, scope %v: %d lookups", size, r.Scope, got)
				}
			}
			_, others := roles(nodes, keyOf("ada", "2"))
			others[0].submit(keyOf("ada", "2"), "accepted", 0)
			if got := lookupsAt(nodes); got != 0 {
				t.Errorf("%d nodes: %d lookups for a second job", size, got)
			}
		})
	}
}

// In each case the second node gets the key before a probe has told it of the holder's new tenant.
func TestKeyOfANewTenantIsFoundBeforeTheNextProbe(t *testing.T) {
	type cast struct {
		all, witnesses []*testNode
		holder, second *testNode
	}
	seeAll := func(nodes []*testNode, members ...*testNode) {
		for _, n := range nodes {
			n.see(members...)
		}
	}
	for name, c := range map[string]struct {
		before, after func(c cast)
		want          string
	}{
		"at rest":      {want: "duplicate"},
		"holder hangs": {after: func(c cast) { c.holder.hang() }, want: "unknown"},
		"witnesses hang": {want: "duplicate", after: func(c cast) {
			for _, w := range c.witnesses {
				w.hang()
			}
		}},
		"witnesses have restarted": {want: "duplicate", after: func(c cast) {
			c.holder.delay.Store(int64(100 * time.Millisecond)) // so that they have no copy yet
			for _, w := range c.witnesses {
				w.stop()
				w.start()
			}
		}},
		"witnesses have missed the announcement": {
			want: "duplicate",
			before: func(c cast) {
				for _, w := range c.witnesses {
					w.hang()
				}
			},
			after: func(c cast) {
				for _, w := range c.witnesses {
					w.resume()
				}
			},
		},
		"members have changed since": {want: "duplicate", after: func(c cast) {
			seeAll(c.all, slices.DeleteFunc(slices.Clone(c.all), func(n *testNode) bool { return slices.Contains(c.witnesses, n) })...)
		}},
		"holder has another member list": {want: "duplicate", before: func(c cast) {
			apart := slices.DeleteFunc(slices.Clone(c.all), func(n *testNode) bool { return slices.Contains(c.witnesses, n) })
			seeAll(slices.DeleteFunc(slices.Clone(apart), func(n *testNode) bool { return n == c.second }), apart...)
			time.Sleep(2 * probeInterval)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			group(t, 7, func(_ *testing.T, nodes []*testNode) {
				key := keyOf("ada", "1")
				witnesses, others := roles(nodes, key)
				cast := cast{all: nodes, witnesses: witnesses, holder: others[0], second: others[1]}
				if c.before != nil {
					c.before(cast)
				}
				cast.holder.submit(key, "accepted", announceTimeout)
				if c.after != nil {
					c.after(cast)
				}
				cast.second.submit(key, c.want, lookupTimeout)
			})
		})
	}
}

// The witnesses of the new member list know nothing of the holder, but the former ones do.
func TestHungHolderIsKnownAfterTheMembersChange(t *testing.T) {
	for i := range 20 {
		group(t, 9, func(_ *testing.T, nodes []*testNode) {
			key := keyOf(fmt.Sprint("user-", i), "1")
			_, others := roles(nodes, key)
			holder, second, leaver := others[0], others[1], others[2]
			holder.submit(key, "accepted", 0)
			holder.hang()
			rest := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == leaver })
			for _, n := range rest {
				n.see(rest...)
			}
			time.Sleep(2 * probeInterval)
			second.submit(key, "unknown", lookupTimeout)
		})
	}
}

func TestHungWitnessThatHoldsTheKeyMakesItUnknown(t *testing.T) {
	group(t, 5, func(_ *testing.T, nodes []*testNode) {
		key := keyOf("ada", "1")
		witnesses, others := roles(nodes, key)
		witnesses[0].submit(key, "accepted", 0)
		witnesses[0].hang()
		others[0].submit(key, "unknown", lookupTimeout)
	})
}

func TestConcurrentFirstJobsOfATenantCreateAtMostOne(t *testing.T) {
	group(t, 7, func(t *testing.T, nodes []*testNode) {
		for i := range 50 {
			key := keyOf(fmt.Sprint("user-", i), "1")
			_, others := roles(nodes, key)
			var accepted atomic.Int64
			var submitting sync.WaitGroup
			for _, n := range others {
				submitting.Go(func() {
					found, done, err := n.service.Load().Find(t.Context(), &key)
					defer done()
					if found == nil && err == nil {
						accepted.Add(1)
						n.add(key)
					}
				})
			}
			submitting.Wait()
			if accepted.Load() > 1 {
				t.Errorf("%d nodes accepted the key of %s", accepted.Load(), key.UserID)
			}
		}
	})
}

func TestFalseMatchWithARecentTenantIsAnnounced(t *testing.T) {
	const first, twin tenant = 1, 1 + 8*filterBytes // they have the same bits
	s := newSummary()
	s.add(first)
	s.markAnnounced(first)
	if !s.add(twin) {
		t.Error("a tenant counts as announced, although the peers' copies lack its bits")
	}
}

func TestOnlyAValidCopyRulesOutAHolder(t *testing.T) {
	group(t, 4, func(t *testing.T, nodes []*testNode) {
		key := keyOf("ada", "1")
		nodes[1].submit(key, "accepted", 0)
		nodes[2].hang()
		time.Sleep(copyTTL + probeInterval)
		isNonHolder := nodes[0].service.Load().NonHolders(key.Key())
		for id, want := range map[string]bool{"b": false, "c": false, "d": true, "stranger": false} {
			if got := isNonHolder(id); got != want {
				t.Errorf("%s: %t", id, got)
			}
		}
	})
}

func TestFilterOfFewTenantsIsSmallOnTheWire(t *testing.T) {
	f := newFilter()
	for i := range 1000 {
		f.add(tenantOf(job.Key{Scope: job.ScopeUser, UserID: fmt.Sprint(i)}))
	}
	text, err := json.Marshal(update{Filter: f})
	if err != nil || len(text) > 20_000 {
		t.Fatalf("%d bytes, %v", len(text), err)
	}
	t.Log(len(text))
	var got update
	if err := json.Unmarshal(text, &got); err != nil || !slices.Equal(got.Filter, f) {
		t.Errorf("the filter has changed: %v", err)
	}
	if err := json.Unmarshal([]byte(`{"filter":"AAAA"}`), &got); err == nil {
		t.Error("a short filter is accepted")
	}
}

func TestLargeClusterProbesLessOftenButKeepsItsCopiesValid(t *testing.T) {
	for peers, want := range map[int]time.Duration{1: 2 * time.Second, 20: 2 * time.Second, 40: 4 * time.Second, 1000: 5 * time.Second} {
		if got := intervalFor(peers); got != want || got+lookupTimeout > copyTTL {
			t.Errorf("%d peers: %v, want %v", peers, got, want)
		}
	}
}
