package valkey_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// ping writes the records that Canalis writes for a ping from the given IP address and port.
func ping(s *valkeytest.Server, address string) {
	record := fmt.Sprintf(`{"id":%q,"address":"http://%s","state":"active","reported_at":1}`, address, address)
	s.Do("SET", "aqueduct:instance:"+address, record, "EX", "600")
	s.Do("SADD", "aqueduct:instances", address)
}

func TestCanalisRecordsAreAliases(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	for _, address := range []string{"10.0.0.1:8080", "10.0.0.2:8080", "[fd00::2]:8080", "fd00::2:8080", "10.0.0.9:8080"} {
		ping(s, address)
	}
	byAddress := config(t, s.URL(), cluster.Member{ID: "a", Address: "http://10.0.0.1:8080", State: cluster.Active})
	byAlias := config(t, s.URL(), member("b", 0))
	byAlias.Aliases = []string{"10.0.0.2:8080", "[fd00::2]:8080", "10.0.0.1:8080"} // a's own address takes precedence
	a, b := start(t, byAddress), start(t, byAlias)
	a.sees(2)
	b.sees(2)
	for assigned, want := range map[string]string{"10.0.0.1:8080": "a", "10.0.0.2:8080": "b", "[fd00::2]:8080": "b", "fd00::2:8080": "b"} {
		for i := range 10 {
			user := fmt.Sprint(assigned, "-", i)
			s.Do("SET", assignmentOf(user), assigned, "EX", "300")
			if atA, atB, stored := a.owner(user), b.owner(user), s.Get(assignmentOf(user)); atA != want || atB != want || stored != assigned {
				t.Errorf("assigned to %s: the owners are %s and %s, want %s; Valkey has %s", assigned, atA, atB, want, stored)
			}
		}
	}
	s.Do("SET", assignmentOf("orphan"), "10.0.0.9:8080")
	a.assigned(s, "orphan") // no member has that address
	if n, _ := s.Do("SCARD", "aqueduct:instances").AsInt64(); n != 7 {
		t.Errorf("the set of instances has %d entries, want those of Canalis and of the nodes", n)
	}
}

func TestAliasOfTwoMembersNamesNeither(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	var n *node
	for _, id := range []string{"a", "b"} {
		c := config(t, s.URL(), member(id, 0))
		c.Aliases = []string{"172.17.0.1:8080"}
		n = start(t, c)
	}
	n.sees(2)
	s.Do("SET", assignmentOf("ada"), "172.17.0.1:8080")
	n.assigned(s, "ada")
}

func TestOwnerRenewsACanalisAssignmentAndLeavesItToExpire(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	c := config(t, s.URL(), member("a", 0))
	c.Aliases, c.Idle = []string{"10.0.0.1:8080"}, time.Millisecond
	c.Busy = func(key string) bool { return key == "busy" }
	a := start(t, c)
	a.sees(1)
	for _, user := range []string{"busy", "idle"} {
		s.Do("SET", assignmentOf(user), "10.0.0.1:8080", "EX", "300")
		a.owner(user)
	}
	valkeytest.Until(t, func() error {
		if n, _ := s.Do("ZCARD", "aqueduct:instance:a:assignments").AsInt64(); n != 1 {
			return fmt.Errorf("the node has %d tenants, want only the busy one", n)
		}
		return nil
	})
	for _, user := range []string{"busy", "idle"} {
		if left, _ := s.Do("TTL", assignmentOf(user)).AsInt64(); left < 100 || s.Get(assignmentOf(user)) != "10.0.0.1:8080" {
			t.Errorf("%s is assigned to %q for %d s", user, s.Get(assignmentOf(user)), left)
		}
	}
	a.Release(t.Context(), "idle", "a") // as for an owner that is unreachable
	if got := s.Get(assignmentOf("idle")); got != "" {
		t.Errorf("a released tenant is assigned to %s", got)
	}
}

// Canalis overwrites the record of a node whose ID is its own address.
func TestNodeNamedForItsAddressStaysAMember(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	c := config(t, s.URL(), cluster.Member{ID: "10.0.0.1:8080", Address: "http://10.0.0.1:8080", State: cluster.Active, Capacity: 7})
	c.Heartbeat = time.Hour
	start(t, c).sees(1)
	ping(s, "10.0.0.1:8080")
	b := start(t, config(t, s.URL(), member("b", 0)))
	b.sees(2)
	if m, _ := b.Roster().Member("10.0.0.1:8080"); m.Capacity != 7 {
		t.Errorf("the member is %+v", m)
	}
}
