package storage_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var (
	storesOfV0100       = releasedStores{"testdata/released/v0.10.0/", time.Date(2027, time.January, 3, 7, 51, 12, 0, time.UTC)}
	teamStoresOfV0100   = releasedStores{storesOfV0100.prefix + "team-", storesOfV0100.written}
	orderStoresOfV0100  = releasedStores{storesOfV0100.prefix + "order-", storesOfV0100.written}
	outageStoresOfV0100 = releasedStores{storesOfV0100.prefix + "outage-", storesOfV0100.written}
)

func TestBatchesOfV0100OpenAndContinue(t *testing.T) { storesOfV0100.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV0100StillApply(t *testing.T) {
	teamStoresOfV0100.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV0100StillApply(t *testing.T) {
	orderStoresOfV0100.open(t, checkReleasedOrder)
}

func TestHeldWorkAndKnownHostsOfV0100OutlastAnOutage(t *testing.T) {
	outageStoresOfV0100.open(t, checkReleasedOutage)
}

func checkReleasedOutage(t *testing.T, s *fixture.Stage) {
	machine := s.Net.MachineAt("target.test", "127.0.0.1")
	s.Node.Start()
	// Only the stored known hosts let this job wait.
	s.StartViaRequest("POST", "/jobs", `{"user_id":"ada","idempotent_key":"new","method":"POST","url":"http://127.0.0.1:9002/job"}`).
		Want(t, 201, "queued")
	time.Sleep(10 * time.Minute)
	servers := make(map[string]*nodetest.Server)
	for _, port := range []string{"9000", "9001", "9002"} {
		servers[port] = s.Add(nodetest.NewServer(machine, port))
	}
	time.Sleep(10 * time.Minute)
	for port, server := range servers {
		posts := 0
		for _, r := range server.Requests() {
			if r.Method == "POST" {
				posts++
			}
		}
		if posts != 1 {
			t.Errorf("port %s received %d POST requests, want 1", port, posts)
		}
	}
}

func TestVisitorsOfV0100AreReportedByAddress(t *testing.T) {
	outageStoresOfV0100.open(t, func(t *testing.T, s *fixture.Stage) {
		time.Sleep(48 * time.Hour)
		s.Node.Start()
		s.StartViaRequest("GET", "/usage", "").
			Want(t, 200, `"user_id":"ip-203.0.113.7","route":"site","model":"","calls":2,`).
			Want(t, 200, `"user_id":"ip-2001:db8::","route":"site","model":"","calls":1,`)
	})
}
