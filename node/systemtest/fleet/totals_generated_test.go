package fleet_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// totalsDraw is a generated fleet with one limit.
type totalsDraw struct {
	totalsPlan
	rps, slots int
	takes      time.Duration // for a response
	route      bool          // the load is the calls of a route with an owner, and not jobs
	ways       bool          // each load takes one of the hostWays
	override   bool          // an operator sets the limit for the fleet, and the file has a higher one or none
}

func drawTotals(r *rand.Rand) totalsDraw {
	d := totalsDraw{rps: 10 + r.IntN(31), slots: 72, route: r.IntN(3) == 0}
	d.takes = time.Duration(r.IntN(200)) * time.Millisecond
	if r.IntN(5) == 0 { // the slots are the limit
		d.rps = 1000
		d.takes = 2 * time.Second
	}
	for range []int{1, 2, 2, 2, 3, 3}[r.IntN(6)] {
		d.sizes = append(d.sizes, 1+r.IntN(4))
	}
	if nodes := d.nodes(); nodes > 1 && r.IntN(2) == 0 {
		d.slots = 1 + r.IntN(nodes-1)
		d.takes = []time.Duration{5, 50, 300, 2000}[r.IntN(4)] * time.Millisecond
		d.rps = min(d.rps, 40)
	}
	d.gossip = r.IntN(2) == 0
	d.firstOnly = r.IntN(2) == 0
	d.latency = time.Duration(5+r.IntN(116)) * time.Millisecond
	d.drawFile(r)
	return d
}

func (d *totalsDraw) drawFile(r *rand.Rand) {
	times := 1
	d.override = r.IntN(3) == 0
	if d.override {
		times = 2 + r.IntN(3)
	}
	shared := []string{"", "", ", shared: true"}[r.IntN(3)]
	limits := fmt.Sprintf("rps: %d, max_concurrent: %d%s", times*d.rps, times*d.slots, shared)
	entry := r.IntN(3)
	d.file = fmt.Sprintf([]string{"upstreams: {api.test: {%s}}", "upstreams: {'*.test': {%s}}", "defaults: {%s}"}[entry], limits)
	if d.override && r.IntN(3) == 0 {
		d.file = "webhooks: {}"
	}
	if d.route {
		backend := []string{"url: 'http://api.test'", "urls: ['http://api.test']"}[r.IntN(2)]
		d.file = fmt.Sprintf("routes: {api: {%s, api: http, %s}}", backend, limits)
		return
	}
	coversHost := entry < 2 || d.override
	d.ways = coversHost && r.IntN(3) > 0
	if d.ways {
		d.file += hostRoutes
	}
}

func (d totalsDraw) nodes() (count int) {
	for _, size := range d.sizes {
		count += size
	}
	return count
}

// capacity is the number of requests a second that the limits allow.
func (d totalsDraw) capacity() float64 {
	return min(float64(d.rps), float64(d.slots)/d.takes.Seconds())
}

// load starts heavy or light traffic at a node.
func (d totalsDraw) load(f *totalsFleet, n *nodetest.Node, heavy bool, r *rand.Rand) (stop func()) {
	open := 1
	pause := 700 * time.Millisecond
	if heavy {
		open = int(d.capacity()*(d.takes.Seconds()+0.3)) + 2
		pause = 50 * time.Millisecond
	}
	if d.route {
		return f.callRoute(n, open, pause)
	}
	if d.ways {
		way := hostWays[r.IntN(len(hostWays))]
		f.t.Logf("%s sends by %s; heavy: %v", n.Name, way, heavy)
		return f.sendBy(way, n, open, pause)
	}
	return f.submitJobs(n, f.api, min(open, max(int(d.capacity()), d.slots+1)), pause)
}

// TOTALS_SEEDS=100-149 plays other seeds.
func TestGeneratedFleetsKeepATotal(t *testing.T) {
	var first, last uint64
	seeds := cmp.Or(os.Getenv("TOTALS_SEEDS"), "1-3") //nolint:forbidigo // a setting of this test, not of a node
	if _, err := fmt.Sscanf(seeds, "%d-%d", &first, &last); err != nil || first > last {
		t.Fatalf("TOTALS_SEEDS must be a range such as 100-149, got %q", seeds)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			d := drawTotals(r)
			playTotals(t, d.totalsPlan, func(t *testing.T, f *totalsFleet) { d.play(t, f, r) })
		})
	}
}

// play changes the load of all nodes at random, and then leaves one region busy.
func (d totalsDraw) play(t *testing.T, f *totalsFleet, r *rand.Rand) {
	f.respondAfter(d.takes)
	if d.override {
		limits := client.TargetLimits{RPS: new(float64(d.rps)), MaxConcurrent: &d.slots}
		f.limit(f.nodes[r.IntN(len(f.nodes))], client.ScopeFleet, "api.test", limits)
	}
	for round := range 4 {
		var stops []func()
		for _, n := range f.nodes {
			if kind := r.IntN(4); kind < 2 {
				stops = append(stops, d.load(f, n, kind == 0, r))
			}
		}
		time.Sleep(time.Duration(500+r.IntN(6000)) * time.Millisecond)
		for _, stop := range stops {
			stop()
		}
		if round == 2 && d.slots < len(f.nodes) {
			f.restartAny(r)
		}
	}
	f.Until(5*time.Minute, "the backlogs have ended", func() bool {
		all := f.work()
		return len(all) == 0 || time.Since(all[len(all)-1].At) > d.takes+4*time.Second
	})
	busy := f.in(totalsRegions[r.IntN(len(d.sizes))])
	count := 1 + r.IntN(len(busy))
	if d.slots < len(f.nodes) { // turns at a slot of another region cost round trips
		count = 1
	}
	for _, i := range r.Perm(len(busy))[:count] {
		d.load(f, busy[i], true, r)
	}
	share := f.rate(6*time.Second) / d.capacity()
	most, open := mostInASecond(f.work()), f.api.MostOpen()
	if d.ways { // the nodes' checks do not count
		open = mostAtOnce(f.work())
	}
	file, _, _ := strings.Cut(d.file, "\n")
	t.Logf("regions of %v, %s, override %v, ways %v: the lone region got %.0f %%; at most %d of %d a second and %d of %d open",
		d.sizes, file, d.override, d.ways, 100*share, most, d.rps, open, d.slots)
	if share < 0.85 {
		t.Error("the lone busy region got less than 85 % of the limit")
	}
	if most > d.rps+len(f.nodes) {
		t.Errorf("the target got more than its rate and a request for each of %d nodes", len(f.nodes))
	}
	if open > d.slots {
		t.Errorf("the target got more requests at once than its limit: %q", firstExcess(f.work(), d.slots))
	}
}

// restartAny stops or kills a node, and starts it again after up to 12 s.
func (f *totalsFleet) restartAny(r *rand.Rand) {
	n := f.nodes[r.IntN(len(f.nodes))]
	graceful, away := r.IntN(2) == 0, time.Duration(r.IntN(12_000))*time.Millisecond
	if graceful {
		n.Stop()
	} else {
		n.Kill(nodetest.ProcessDeath)
	}
	f.t.Logf("%s is away for %v from %s; graceful: %v", n.Name, away, time.Now().Format(time.StampMilli), graceful)
	time.Sleep(away)
	n.Start()
	time.Sleep(fixture.SharesKnownAfter)
}

// firstExcess describes the first requests of which more than slots were open at once.
func firstExcess(requests []nodetest.Request, slots int) (open []string) {
	for last, r := range requests {
		open = nil
		for _, q := range requests[:last+1] {
			if q.AnsweredAt.After(r.At) {
				open = append(open, q.Header.Get("X-Aqueduct-Node-Id")+" "+q.At.Format(time.StampMilli))
			}
		}
		if len(open) > slots {
			return open
		}
	}
	return nil
}

func mostInASecond(requests []nodetest.Request) (most int) {
	first := 0
	for last, r := range requests {
		for r.At.Sub(requests[first].At) >= time.Second {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}
