package storage_test

import (
	"maps"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

var (
	storesOfV0110       = releasedStores{"testdata/released/v0.11.0/", time.Date(2027, time.January, 4, 14, 31, 0, 0, time.UTC)}
	teamStoresOfV0110   = releasedStores{storesOfV0110.prefix + "team-", storesOfV0110.written}
	orderStoresOfV0110  = releasedStores{storesOfV0110.prefix + "order-", storesOfV0110.written}
	outageStoresOfV0110 = releasedStores{storesOfV0110.prefix + "outage-", storesOfV0110.written}
	limitStoresOfV0110  = releasedStores{storesOfV0110.prefix + "limits-", storesOfV0110.written}
)

func TestBatchesOfV0110OpenAndContinue(t *testing.T) { storesOfV0110.open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV0110StillApply(t *testing.T) {
	teamStoresOfV0110.open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV0110StillApply(t *testing.T) {
	orderStoresOfV0110.open(t, checkReleasedOrder)
}

func TestHeldWorkAndKnownHostsOfV0110OutlastAnOutage(t *testing.T) {
	outageStoresOfV0110.open(t, checkReleasedOutage)
}

func TestVisitorsOfV0110AreReportedInOneRow(t *testing.T) {
	outageStoresOfV0110.open(t, checkReleasedVisitors)
}

func checkReleasedVisitors(t *testing.T, s *fixture.Stage) {
	s.Node.Start()
	s.StartViaRequest("GET", "/usage", "").Want(t, 200, `"user_id":"(visitors)","route":"site","model":"","calls":3,`)
}

func TestLimitsOfV0110ReachNewNodesInTheirScope(t *testing.T) {
	checkReleasedLimits(t, limitStoresOfV0110)
}

// The nodes with empty stores can get a limit only from the stored record of its command.
func checkReleasedLimits(t *testing.T, stores releasedStores) {
	stores.open(t, func(t *testing.T, s *fixture.Stage) {
		inRegion := func(region string) func(*node.Config) {
			return func(c *node.Config) {
				c.Regions.Self, c.Cluster.PeerSecret = region, []string{fixture.RegionsSecret}
				c.Regions.Static = []string{"ams=http://one.test", "iad=http://far.test"}
				if region == "ams" {
					c.Cluster.Enabled, c.Cluster.SelfAddr = true, "http://"+c.NodeID+".test"
					c.Cluster.Members = []string{"one=http://one.test", "near=http://near.test"}
				}
			}
		}
		s.Node.Configure(inRegion("ams"))
		s.Node.Start()
		near := s.Fleet.Node("near", inRegion("ams"))
		far := s.Fleet.Node("far", inRegion("iad"))
		time.Sleep(time.Minute)
		fleet, region := override{rps: 0.5}, override{maxConcurrent: 3, lasts: time.Hour}
		stores.wantLimits(t, s.Node, map[string]override{"fleet.test": fleet, "region.test": region, "node.test": {rps: 0.25}})
		stores.wantLimits(t, near, map[string]override{"fleet.test": fleet, "region.test": region})
		stores.wantLimits(t, far, map[string]override{"fleet.test": fleet, "cleared.test": fleet})
	})
}

type override struct {
	rps           float64
	maxConcurrent int
	lasts         time.Duration // 0 if it never expires
}

func (r releasedStores) wantLimits(t *testing.T, n *nodetest.Node, want map[string]override) {
	t.Helper()
	targets, err := n.Client().Targets(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]override)
	for _, target := range targets {
		if o := target.Override; o != nil {
			lasts := max(0, time.UnixMilli(o.Until).Sub(r.written))
			got[target.Host] = override{o.RPS, o.MaxConcurrent, lasts.Round(5 * time.Minute)}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the limits are %+v, want %+v", got, want)
	}
}
