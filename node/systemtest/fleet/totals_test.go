package fleet_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const tenASecond = "upstreams: {api.test: {rps: 10, max_concurrent: 12}}"

func TestWhichLimitsAreTotalsOfTheFleet(t *testing.T) {
	for name, c := range map[string]struct {
		file, ams string
		private   bool
		want      float64
	}{
		"written":        {file: tenASecond, want: 10},
		"not written":    {file: "upstreams: {api.test: {max_concurrent: 12}}", want: 3 * 2},
		"shared: false":  {file: "defaults: {rps: 4, shared: false}", want: 3 * 4},
		"shared: region": {file: "defaults: {rps: 6, shared: region}", want: 2 * 6},
		"private name":   {file: "defaults: {rps: 6}", private: true, want: 2 * 6},
		"lower number":   {file: "upstreams: {api.test: {rps: 20, max_concurrent: 12}}", ams: tenASecond, want: 10},
		"lower default":  {file: "defaults: {rps: 6}", ams: "defaults: {rps: 20}", want: 6},
		"fewer numbers":  {file: tenASecond, ams: "upstreams: {api.test: {rps: 4}}", want: 4},
		"no entry":       {file: tenASecond, ams: "defaults: {rps: 3}", want: 10 + 3},
		"other entry":    {file: tenASecond, ams: "defaults: {rps: 10, max_concurrent: 12}", want: 10},
	} {
		t.Run(name, func(t *testing.T) {
			p := totalsPlan{sizes: []int{2, 1}, file: c.file}
			if c.ams != "" {
				p.ownFiles = map[string]string{"ams": c.ams}
			}
			playTotals(t, p, func(t *testing.T, f *totalsFleet) {
				to := f.api
				if c.private {
					to = f.private
				}
				f.keepBusy("", to)
				f.wantRate("all busy", 2*time.Second, c.want-0.6, c.want+0.6)
				health, err := f.nodes[0].Client().FleetHealth(t.Context())
				named := strings.Contains(fmt.Sprint(health.Notices), "ams and ord have different limits for ")
				if err != nil || named != (c.ams != "" && name != "other entry") {
					t.Errorf("the notices are %q: %v", health.Notices, err)
				}
			})
		})
	}
}

func TestTotalCostsNoStartAndNoThroughputForALostNode(t *testing.T) {
	playTotals(t, totalsPlan{sizes: []int{3}, file: tenASecond, gossip: true}, func(t *testing.T, f *totalsFleet) {
		logged := func(line string) bool {
			return strings.Contains(line, "limit is a total") && strings.Contains(line, "max_concurrent_share=4")
		}
		if log := f.nodes[0].Log(); !slices.ContainsFunc(log, logged) {
			t.Errorf("the log lacks the share: %q", log)
		}
		f.keepBusy("ord-1", f.api)
		f.keepBusy("ord-2", f.api)
		lost := f.nodes[2]
		lost.Kill(nodetest.ProcessDeath)
		f.wantRate("without a node", 5*time.Second, 9.4, 10.6)
		lost.Start()
		f.Until(2500*time.Millisecond, "the node is ready", func() bool { return lost.Client().Ready(t.Context()) == nil })
		f.wantRate("with it", time.Second, 9.4, 10.6)
	})
}

func TestBackendCostsNoThroughputForANodeThatIsCutOff(t *testing.T) {
	p := totalsPlan{sizes: []int{3}, gossip: true, file: "routes: {api: {backends: [{url: 'http://api.test', rpm: 720}]}}"}
	playTotals(t, p, func(_ *testing.T, f *totalsFleet) {
		for _, n := range f.nodes[:2] {
			f.Net.Cut(n.Machine, f.nodes[2].Machine)
		}
		f.callRoute(f.nodes[0], 8, time.Millisecond)
		f.wantRate("without a node", 10*time.Second, 11.5, 12.4)
	})
}

func TestOwnerOfARouteUsesTheWholeTotal(t *testing.T) {
	for limits, want := range map[string]float64{
		"url: 'http://api.test', api: http, rps: 30":           30,
		"url: 'http://api.test', api: http, max_concurrent: 5": 10,
		"urls: ['http://api.test'], api: http, rps: 10":        10,
	} {
		playTotals(t, totalsPlan{sizes: []int{3}, file: "routes: {api: {" + limits + "}}"}, func(_ *testing.T, f *totalsFleet) {
			f.respondAfter(500 * time.Millisecond)
			f.callRoute(f.nodes[0], 25, time.Millisecond)
			f.wantRate(limits, 5*time.Second, want-0.4, want+0.4)
		})
	}
}

func TestLimitsOfPublicBackendsCoverTheFleet(t *testing.T) {
	for limits, want := range map[string]float64{
		"backends: [{url: 'http://api.test', max_concurrent: 12}]":                                                  12,
		"backends: [{url: 'http://api.test', max_concurrent: 12}, {url: 'http://private.test', max_concurrent: 2}]": 16,
		"backends: [{url: 'http://api.test', max_concurrent: 100}], rps: 12":                                        12,
		"backends: [{url: 'http://api.test', rpm: 720}]":                                                            12,
	} {
		p := totalsPlan{sizes: []int{2, 1}, file: "routes: {api: {api: http, " + limits + "}}"}
		playTotals(t, p, func(_ *testing.T, f *totalsFleet) {
			f.respondAfter(time.Second)
			f.callRoute(f.in("ord")[0], 20, time.Millisecond)
			f.wantRate("one region with "+limits, 4*time.Second, 0.85*12, want+0.4)
			f.callRoute(f.in("ams")[0], 20, time.Millisecond)
			f.wantRate("both regions with "+limits, 4*time.Second, want-1, want+0.4)
		})
	}
}

func TestRegionWithLightTrafficLendsTheRest(t *testing.T) {
	playTotals(t, totalsPlan{sizes: []int{1, 1}, file: "defaults: {rps: 30, max_concurrent: 8}"}, func(_ *testing.T, f *totalsFleet) {
		f.submitJobs(f.in("ams")[0], f.api, 1, time.Second)
		f.keepBusy("ord", f.api)
		f.wantRate("beside a job a second", 3*time.Second, 0.9*30, 30.4)
	})
}

func TestSilentRegionLosesItsPartUnlessTheLimitIsShared(t *testing.T) {
	for more, want := range map[string]float64{"": 4, ", shared: true": 2} {
		p := totalsPlan{sizes: []int{1, 1}, file: "defaults: {rps: 4, max_concurrent: 2" + more + "}"}
		playTotals(t, p, func(_ *testing.T, f *totalsFleet) {
			f.keepBusy("ord", f.api)
			f.in("ams")[0].Kill(nodetest.ProcessDeath)
			f.wantRate("within a minute"+more, 50*time.Second, 1.8, 2.2)
			f.wantRate("after a minute"+more, 6*time.Second, want-0.2, want+0.2)
		})
	}
}
