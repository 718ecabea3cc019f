package models_test

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// offer starts calls at a steady rate, and calls each after every second.
func offer(s *fixture.Stage, rps, seconds int, each func()) (calls []*fixture.ViaCall) {
	for range seconds {
		for range rps {
			calls = append(calls, s.StartVia())
			time.Sleep(time.Second/time.Duration(rps) - time.Millisecond)
		}
		each()
	}
	return calls
}

func TestBackendsNeededIsPresentBeforeTheFirstCall(t *testing.T) {
	const file = `routes: {api: {url: "http://target.test", hold_while_down: 5m}, a: {pool: gpu}, b: {urls: ["dns+http://gpu.test"]},` +
		` other: {url: "http://other.test"}}`
	fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
		_, _, metrics := s.Send(http.MethodGet, "/metrics", nil, nil)
		for _, target := range []string{"http://target.test", "pool:gpu", "pool:b"} {
			if !strings.Contains(metrics, fmt.Sprintf("%s{target=%q} 0\n", fixture.NeededGauge, target)) {
				t.Errorf("%s has no series", target)
			}
		}
		if strings.Contains(metrics, fixture.NeededGauge+`{target="http://other.test"}`) {
			t.Error("a target without hold_while_down has a series")
		}
		s.Target.Stop()
		c := s.StartVia()
		s.WantNeeded(1, 1)
		s.Target.Start()
		c.Want(t, 200, "")
		time.Sleep(55 * time.Second)
		s.WantNeeded(1, 1)
		time.Sleep(10 * time.Second)
		s.WantNeeded(0, 0)
	})
}

// One backend serves 2 calls a second, so 5 a second need 2.5 backends.
func TestAutoscalerSettlesByBackendsNeeded(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {urls: ["dns+http://gpu.test:8000"], max_concurrent: 4, hold_while_down: 5m}}`, func(t *testing.T, s *fixture.Stage) {
		var machines []*nodetest.Machine
		for i := range 8 {
			machines = append(machines, s.ServerAt(fmt.Sprint("10.0.0.", i+1), 2*time.Second).Machine)
		}
		const startUp = 30 // seconds
		wanted, running := make([]int, startUp), 0
		scale := func() {
			wanted = append(wanted, int(math.Ceil(s.Node.Gauge(fixture.NeededGauge))))
			running = min(wanted[len(wanted)-startUp], len(machines))
			s.Net.Publish("gpu.test", machines[:running]...)
		}
		fixture.WantAllServed(t, offer(s, 5, 360, scale))
		for _, n := range wanted[len(wanted)-90:] {
			if n != 3 {
				t.Fatalf("want 3 backends in the end, got %v", wanted)
			}
		}
		s.WantNeeded(2.2, 2.8) // a sample may fall between the end of one call and the start of the next
		time.Sleep(65 * time.Second)
		s.WantNeeded(0, 0)
	})
}

func TestBackendsNeededCountsWhatSpills(t *testing.T) {
	const file = `routes: {api: {backends: [{url: "http://a.test", max_concurrent: 4}, {url: "http://paid.test", spill_after: 1s}]}}`
	fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
		queueingBackend(s, "a.test", 4, 2*time.Second)
		queueingBackend(s, "paid.test", 100, 100*time.Millisecond)
		fixture.WantAllServed(t, offer(s, 6, 60, func() {}))
		s.WantNeeded(2.8, 3.4)
	})
}

func TestBacklogThatARateLimitCausesNeedsNoBackend(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {urls: ["http://a.test"], max_concurrent: 4, rps: 1}}`, func(t *testing.T, s *fixture.Stage) {
		queueingBackend(s, "a.test", 4, 2*time.Second)
		calls := s.StartCalls(200)
		time.Sleep(30 * time.Second)
		s.WantNeeded(1, 1)
		fixture.WantAllServed(t, calls)
	})
}

func TestBackendsNeededAddsUpOverACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		sum := func() (total float64) {
			for _, n := range r.Nodes {
				total += n.Gauge(fixture.NeededGauge)
			}
			return total
		}
		a, b := queueingBackend(r.Stage, "a.test", 12, 3*time.Second), queueingBackend(r.Stage, "b.test", 12, 3*time.Second)
		var calls []*fixture.ViaCall
		offer := func(n int, gap time.Duration) {
			for i := range n {
				calls = append(calls, r.StartVia("X-Aqueduct-User-ID", fmt.Sprint(i%30)))
				time.Sleep(gap)
			}
		}
		a.Stop()
		b.Stop()
		offer(30, 0)
		time.Sleep(10 * time.Second)
		if got := sum(); math.Ceil(got) != 1 {
			t.Errorf("without a backend, the nodes need %v", got)
		}
		a.Start()
		b.Start()
		time.Sleep(2 * time.Minute)
		offer(300, time.Second/5) // 15 calls in flight, of 12 for each backend
		if got := sum(); got < 1.2 || got > 2 {
			t.Errorf("the nodes need %v, want a little more than 1.25", got)
		}
		fixture.WantAllServed(t, calls)
	}, fixture.RouteWithTwoURLs(12), fixture.HoldsFor(5*time.Minute), func(c *node.Config) { c.Targets.Default.Timeout = time.Minute })
}
