package valkey_test

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
)

func TestOwnersSurviveAReshard(t *testing.T) {
	t.Parallel()
	shards := slottest.Start(t)
	join := func(id string) *node {
		c := config(t, shards.Source.URL(), member(id, 100))
		c.HashTag = "fleet"
		return start(t, c)
	}
	a := join("a")
	a.sees(1)
	for i := range 20 {
		a.owner(fmt.Sprint("user-", i))
	}

	finish := shards.BeginMove("{fleet}")
	b := join("b")
	shards.AwaitRejection()
	finish()

	b.sees(2)
	a.await("b has joined", func(r *cluster.Roster) bool { return len(r.Members) == 2 })
	for i := range 20 {
		if got := b.owner(fmt.Sprint("user-", i)); got != "a" {
			t.Errorf("user-%d has moved to %s", i, got)
		}
	}
}
