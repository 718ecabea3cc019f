package storage_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var (
	storesOfV050     = releasedStores{"testdata/released/v0.5.0/", time.Date(2026, time.December, 29, 4, 46, 0, 0, time.UTC)}
	teamStoresOfV050 = releasedStores{storesOfV050.prefix + "team-", storesOfV050.written}
)

func TestBatchesOfV050OpenAndContinue(t *testing.T) { storesOfV050.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV050StillApply(t *testing.T) {
	teamStoresOfV050.open(t, checkReleasedTeam)
}

func checkReleasedTeam(t *testing.T, s *fixture.Stage) {
	machine := s.Net.MachineAt("target.test", "127.0.0.1")
	s.Add(nodetest.NewServer(machine, "9000")).Reply(nodetest.Text(`{"backend":"a"}`))
	s.Add(nodetest.NewServer(machine, "9001")).Reply(nodetest.Text(`{"backend":"b"}`))
	s.Node.Configure(fixture.WithUserTokens)
	s.Node.Configure(func(c *node.Config) {
		c.Auth.AdminTokens = []string{"token-of-admin"}
		c.Routes = map[string]node.Route{"api": {IsolateUsers: new(true), Backends: []node.Backend{
			{Name: "a", URL: "http://127.0.0.1:9000", APIKey: "sk-secret"},
			{Name: "b", URL: "http://127.0.0.1:9001", APIKey: "sk-secret"},
		}}}
	})
	s.Node.Start()

	s.As("ada", "GET", "/usage?model=small", "").Want(t, 200, `"input_tokens":7,"cached_tokens":4,"output_tokens":3`)
	s.As("admin", "GET", "/targets", "").Want(t, 200, `"state":"paused"`)
	s.As("ada", "GET", "/via/api/v1/responses/resp_ada", "").Want(t, 200, `"backend":"b"`)
	s.As("bob", "GET", "/via/api/v1/responses/resp_ada", "").Want(t, 404, "not an object of this user")
}
