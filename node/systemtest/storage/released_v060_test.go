package storage_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var (
	storesOfV060      = releasedStores{"testdata/released/v0.6.0/", time.Date(2026, time.December, 30, 3, 56, 2, 0, time.UTC)}
	teamStoresOfV060  = releasedStores{storesOfV060.prefix + "team-", storesOfV060.written}
	orderStoresOfV060 = releasedStores{storesOfV060.prefix + "order-", storesOfV060.written}
)

func TestBatchesOfV060OpenAndContinue(t *testing.T) { storesOfV060.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV060StillApply(t *testing.T) {
	teamStoresOfV060.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV060StillApply(t *testing.T) {
	orderStoresOfV060.open(t, checkReleasedOrder)
}

func checkReleasedOrder(t *testing.T, s *fixture.Stage) {
	s.Target = s.Add(nodetest.NewServer(s.Net.MachineAt("target.test", "127.0.0.1"), "9000"))
	s.Node.Configure(fixture.WithUserTokens) // Cy has none
	s.Node.Configure(func(c *node.Config) {
		c.Auth.AdminTokens = []string{"token-of-admin"}
		c.Routes = map[string]node.Route{"api": {URL: "http://127.0.0.1:9000"}}
	})
	s.Node.Start()

	s.As("ada", "POST", "/via/api/fourth", "", "Prefer", "respond-async", "X-Aqueduct-Order-Key", "steps").Want(t, 202, "")
	s.As("admin", "POST", "/targets/127.0.0.1:9000/resume", "").Want(t, 200, "")
	time.Sleep(time.Minute)
	var paths []string
	for _, r := range s.Target.Requests() {
		paths = append(paths, r.Path)
	}
	if !slices.Equal(paths, []string{"/first", "/second", "/third", "/fourth"}) {
		t.Errorf("the target received %q", paths)
	}
	s.As("admin", "GET", "/jobs?user_id=cy", "").Want(t, 200, "cancelled")
}
