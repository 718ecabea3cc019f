package valkey_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// rareHeartbeats returns a configuration whose heartbeat interval is longer than any test.
func rareHeartbeats(t *testing.T, s *valkeytest.Server, self cluster.Member) valkey.Config {
	t.Helper()
	c := config(t, s.URL(), self)
	c.Heartbeat, c.TTL = time.Hour, 3*time.Hour
	return c
}

// A live member that the node does not know yet still gets its share of tenants, and is discovered at once.
func TestUnknownMembersGetTenants(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	ids := []string{"a", "b", "c"}
	var nodes []*node
	for i, id := range ids {
		nodes = append(nodes, start(t, rareHeartbeats(t, s, member(id, 10))))
		nodes[i].sees(i + 1)
	}
	count := map[string]int{}
	for i := range 25 {
		count[nodes[0].owner(strconv.Itoa(i))]++
	}
	for _, id := range ids {
		if count[id] > 10 || count[id] < 5 {
			t.Errorf("%s has %d of 25 tenants and room for 10: %v", id, count[id], count)
		}
	}
	nodes[0].sees(3)
}

// Unknown members that are draining or invalid do not block an assignment.
func TestIneligibleUnknownMembersAreIgnored(t *testing.T) {
	t.Parallel()
	f := fakes{valkeytest.Start(t), t}
	n := start(t, rareHeartbeats(t, f.Server, member("a", 1)))
	n.sees(1)
	f.put("b", "draining", 10, 0)
	f.Do("SADD", "aqueduct:instances", "strange", "silent")
	f.Do("SET", "aqueduct:instance:strange", `{"id":"strange","address":"nowhere","state":"active"}`)
	for i := range 3 {
		if got := n.owner(strconv.Itoa(i)); got != "a" {
			t.Errorf("owner %s", got)
		}
	}
	if got := f.tenants("a"); got != 3 {
		t.Errorf("a has %d tenants", got)
	}
}

// A heartbeat key of the wrong type does not keep nodes from finding each other.
func TestWrongTypeHeartbeatIsIgnored(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	s.Do("SADD", "aqueduct:instances", "strange")
	s.Do("LPUSH", "aqueduct:instance:strange", "x")
	a, b := start(t, config(t, s.URL(), member("a", 10))), start(t, config(t, s.URL(), member("b", 10)))
	a.sees(2)
	b.sees(2)
	if got, other := a.owner("u"), b.owner("u"); got != other {
		t.Errorf("the owner is %q and %q", got, other)
	}
	if left, _ := s.Do("EXISTS", "aqueduct:instance:strange").AsBool(); !left {
		t.Error("a foreign key was deleted")
	}
}

// A node does not poll for the expiry of a heartbeat that has no TTL.
func TestHeartbeatWithoutTTLIsNotPolled(t *testing.T) {
	t.Parallel()
	f := fakes{valkeytest.Start(t), t}
	n := start(t, rareHeartbeats(t, f.Server, member("a", 1)))
	n.sees(1)
	f.Do("SADD", "aqueduct:instances", "b")
	f.Do("SET", "aqueduct:instance:b", `{"id":"b","address":"http://b:8080","state":"active","user_capacity":1}`)
	n.owner("u") // makes the node discover b
	n.sees(2)
	f.Do("DEL", "aqueduct:instances")
	time.Sleep(heartbeat)
	if beaten, _ := f.Do("EXISTS", "aqueduct:instances").AsBool(); beaten {
		t.Error("the node polls Valkey constantly")
	}
}

// If a lookup returns an unknown owner, the node refreshes its roster at once.
func TestUnknownOwnerRefreshesRoster(t *testing.T) {
	t.Parallel()
	f := fakes{valkeytest.Start(t), t}
	n := start(t, rareHeartbeats(t, f.Server, member("a", 10)))
	n.sees(1)
	n.owner("u")
	keys, _ := f.Do("KEYS", "aqueduct:assignment:*").AsStrSlice()
	n.Release(t.Context(), "u", "a")
	f.put("b", "active", 10, 0)
	f.Do("SET", keys[0], "b")
	if got := n.owner("u"); got != "b" {
		t.Errorf("owner %s", got)
	}
	n.sees(2)
}
