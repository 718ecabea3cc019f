package valkey_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// A node confirms another node's tenant once per heartbeat interval. That must not cost a ranking of all members.
func TestConfirmingAnOwnerRanksNoMembers(t *testing.T) {
	s := valkeytest.Start(t)
	n := start(t, config(t, s.URL(), member("a", 10)))
	n.sees(1)
	n.assigned(s, "u")
	rankings := 0
	place := func() {
		n.Doubt("u")
		m, ok := n.Place(t.Context(), "u", func() []cluster.Member { rankings++; return n.Roster().Members })
		if !ok || m.ID != "a" {
			t.Fatalf("the owner is %q, %t", m.ID, ok)
		}
	}
	place()
	if rankings != 0 {
		t.Errorf("%d rankings for an assigned tenant", rankings)
	}
	s.Do("DEL", assignmentOf("u"))
	place()
	if got := s.Get(assignmentOf("u")); got != "a" {
		t.Errorf("a lost assignment is now %q", got)
	}
}
