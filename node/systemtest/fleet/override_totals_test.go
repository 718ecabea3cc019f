package fleet_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func (f *totalsFleet) limit(n *nodetest.Node, scope, host string, limits client.TargetLimits) {
	f.t.Helper()
	if _, err := n.Client().LimitTargetIn(f.ctx, scope, host, limits); err != nil {
		f.t.Fatal(err)
	}
}

func TestOverrideIsATotalForItsScope(t *testing.T) {
	plan := totalsPlan{sizes: []int{2, 1}, file: "upstreams: {api.test: {rps: 12, max_concurrent: 12}}", latency: 40 * time.Millisecond}
	playTotals(t, plan, func(_ *testing.T, f *totalsFleet) {
		first := f.nodes[0]
		f.keepBusy("ord-1", f.api)
		f.limit(first, client.ScopeFleet, "api.test", client.TargetLimits{RPS: new(6.0)})
		f.wantRate("a lone busy node under the fleet's limit", 4*time.Second, 5.1, 6.2)
		f.keepBusy("ord-2", f.api)
		f.keepBusy("ams", f.api)
		f.wantRate("all nodes under the fleet's limit", 2*time.Second, 5.4, 6.5)
		f.nodes[1].Stop()
		f.nodes[1].Start()
		f.wantRate("after a restart", fixture.SharesKnownAfter, 5.4, 6.5)
		f.limit(first, client.ScopeRegion, "api.test", client.TargetLimits{RPS: new(1.0)})
		f.wantRate("a lower limit in one region", 6*time.Second, 3.6, 4.4)
		f.limit(first, client.ScopeFleet, "api.test", client.TargetLimits{})
		f.limit(first, client.ScopeRegion, "api.test", client.TargetLimits{RPS: new(2.0), TTLSeconds: 10})
		f.wantRate("a region's limit beside the other region's half", 3*time.Second, 7.4, 8.5)
		f.wantRate("after its expiry", 3*time.Second, 11.4, 12.5)
	})
}

func TestOverrideCoversAllWaysToAHostWithoutAnEntry(t *testing.T) {
	playTotals(t, totalsPlan{sizes: []int{2}, file: hostRoutes}, func(t *testing.T, f *totalsFleet) {
		f.respondAfter(200 * time.Millisecond)
		f.limit(f.nodes[0], client.ScopeRegion, "api.test", client.TargetLimits{MaxConcurrent: new(2)})
		for _, way := range []string{"jobs", "proxy", "listed"} {
			f.sendBy(way, f.nodes[0], 3, 100*time.Millisecond)
			f.sendBy(way, f.nodes[1], 3, 100*time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		if got := f.work(); len(got) < 43 || mostAtOnce(got) != 2 || len(countByWay(got)) != 3 {
			t.Errorf("got %v in 5 s, and %d at once", countByWay(got), mostAtOnce(got))
		}
	})
}

func TestOverrideOfARouteIsATotal(t *testing.T) {
	const file = "routes: {listed: {urls: ['http://api.test'], api: http, max_concurrent: 50}}"
	playTotals(t, totalsPlan{sizes: []int{2, 1}, file: file}, func(_ *testing.T, f *totalsFleet) {
		f.limit(f.nodes[0], client.ScopeFleet, "pool@listed", client.TargetLimits{RPS: new(6.0)})
		f.sendBy("listed", f.nodes[0], 4, 10*time.Millisecond)
		f.wantRate("one region", 4*time.Second, 5.1, 6.5)
		f.sendBy("listed", f.nodes[2], 4, 10*time.Millisecond)
		f.wantRate("both regions", 2*time.Second, 5.1, 6.7)
	})
}
