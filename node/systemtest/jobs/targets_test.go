package jobs_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A target asks for 5 requests a second, and the node complies within one interval. When the target allows more, the rate rises in
// steps.
func TestTargetSetsItsRate(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		var wants atomic.Int64
		wants.Store(100)
		s.Target.Answer(func(nodetest.Request) nodetest.Reply {
			return nodetest.Text("done").With("X-Aqueduct-Rps", fmt.Sprint(wants.Load()))
		})
		for i := range 900 {
			s.Submit(fixture.User(fmt.Sprint("user-", i%9)))
		}
		if n := s.Between(2 * time.Second); n < 98 || n > 102 {
			t.Errorf("%d calls in 2 s at 50 a second", n)
		}
		wants.Store(5)
		<-time.After(200 * time.Millisecond)
		if n := s.Between(4 * time.Second); n < 19 || n > 21 {
			t.Errorf("%d calls in 4 s at 5 a second", n)
		}
		if got := s.TargetView().RPS; got.Effective != 5 || got.Configured != 50 || got.Source != "X-Aqueduct-Rps" {
			t.Errorf("shown as %+v", got)
		}
		wants.Store(40)
		var rates []int
		for range 12 {
			rates = append(rates, s.Between(500*time.Millisecond))
		}
		if rates[0] > 5 || rates[11] < 19 || rates[11] > 21 || !slices.IsSorted(rates) {
			t.Errorf("calls in each half second on the way to 40 a second: %v", rates)
		}
	}, fixture.Takes(50, 8))
}

// The view of a host lists its http and https targets on any port.
func TestHostListsAllItsTargets(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, url := range []string{"http://odd.test:443/", "https://odd.test:80/", "https://odd.test/", "http://odd.test:8080/"} {
			s.Submit(fixture.To(url), retries(0))
		}
		s.Node.WaitIdle()
		for host, want := range map[string]string{
			"odd.test":      "[https://odd.test http://odd.test:443 https://odd.test:80]",
			"ODD.test.:443": "[https://odd.test http://odd.test:443 https://odd.test:80]",
			"odd.test:8080": "[http://odd.test:8080]",
		} {
			var names []string
			for _, shown := range s.Targets("/targets/" + host) {
				names = append(names, shown.Target)
			}
			if got := fmt.Sprint(names); got != want {
				t.Errorf("at %s there are %s", host, got)
			}
		}
	}, fixture.Takes(1000, 4))
}

// A limit that the target stops sending holds for a while and then relaxes with each success.
func TestStaleRateHintRelaxes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Reply(nodetest.Text("full").With("endpoint-load-metrics", "TEXT kv_cache_usage_perc=0.98"), nodetest.Text("done"))
		for range 400 {
			s.Submit()
		}
		s.Until(time.Minute, "the report was read", func() bool { return s.TargetView().RPS.Effective == 0.25 })
		if n := s.Between(28 * time.Second); n > 8 {
			t.Errorf("%d calls while the report held", n)
		}
		s.Until(time.Minute, "the report is stale", func() bool { return s.TargetView().RPS.Stale })
		s.Until(time.Hour, "the pace is back", func() bool { return s.TargetView().RPS.Source == "configured" })
	}, fixture.Takes(10, 4))
}

// The API shows the value that a target's header requested, even if the configured minimum applies instead.
func TestRequestedRateIsReported(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").With("X-Aqueduct-Rps", "0"))
		s.Submit()
		s.Node.WaitIdle()
		status, answer := s.Ask(http.MethodGet, "/targets/target.test", "")
		if want := `"rps":{"effective":0.25,"configured":10,"source":"X-Aqueduct-Rps","learned":0,"since":`; !strings.Contains(answer, want) {
			t.Errorf("%d %s", status, answer)
		}
	}, fixture.Takes(10, 4))
}

// The node obeys a target that lowers its concurrency limit.
func TestTargetLimitsConcurrency(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			return nodetest.Text("done").With("X-Aquifer-Max-Concurrent", "2").Late(time.Second)
		})
		for range 40 {
			s.Submit()
		}
		<-time.After(1500 * time.Millisecond)
		if open := s.TargetView().InFlight; open > 2 {
			t.Errorf("%d calls are open", open)
		}
		s.Node.WaitIdle()
	}, fixture.Takes(1000, 8))
}

// A tenant whose requests fail is slowed down at that target only. Other tenants there are not affected.
func TestFailuresSlowOnlyTheirTenant(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		other := s.Fleet.Target("other.test")
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("X-Tenant") == "failing" {
				return nodetest.Status(429).With("Retry-After", "60")
			}
			return nodetest.Text("done")
		})
		for i := range 300 {
			s.Submit(fixture.Labelled("failing", i), retries(50))
			s.Submit(fixture.Labelled("fine", i))
			s.Submit(fixture.Labelled("failing", i), fixture.To(other.URL("/")))
		}
		<-time.After(20 * time.Second)
		counts := map[string]int{}
		for _, r := range s.Target.Requests() {
			counts[r.Header.Get("X-Tenant")]++
		}
		if counts["fine"] < 190 || counts["failing"] > 10 {
			t.Errorf("the target was called %v", counts)
		}
		if n := len(other.Requests()); n < 195 {
			t.Errorf("the other target was called %d times", n)
		}
	}, fixture.Takes(10, 4))
}

// In a shared queue, a delay that the target gives one tenant holds back only that job.
func TestOneJobWaitsInASharedQueue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("X-Tenant") == "failing" {
				return nodetest.Status(429).With("Retry-After", "3600")
			}
			return nodetest.Text("done")
		})
		s.Submit(fixture.Labelled("failing", 0), retries(50))
		for i := range 20 {
			s.Submit(fixture.Labelled("fine", i))
		}
		<-time.After(10 * time.Second)
		if n := s.Calls(); n != 21 {
			t.Errorf("%d of 21 calls in 10 s", n)
		}
	}, fixture.Takes(10, 4), func(c *node.Config) { c.Pacing.AccountQueue = "off" })
}

// A target can set its queue mode and backlog limit. Both persist after its backlog is empty.
func TestTargetSetsItsQueueMode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("first").With("X-Aqueduct-Account-Queue", "disabled").With("X-Aqueduct-Max-Backlog", "5"),
			nodetest.Text("second").Late(time.Second), nodetest.Text("done"))
		s.Submit(fixture.Labelled("first", 0))
		s.Node.WaitIdle()
		<-time.After(29 * time.Second)
		if got := s.TargetView(); got.AccountQueue != "disabled" || got.MaxBacklog == nil || *got.MaxBacklog != 5 {
			t.Errorf("shown as %+v", got)
		}
		s.Submit(fixture.Labelled("second", 0)) // occupies the slot while the other jobs arrive
		for i := range 3 {
			wantRejection(s, "", fixture.Labelled("a", i))
		}
		wantRejection(s, "", fixture.Labelled("b", 0))
		if reason, again := trySubmit(s, fixture.Labelled("b", 1)); reason != "upstream_queue" || again != time.Second {
			t.Errorf("refused for %q with Retry-After %v, want the second for which the target's bound still holds", reason, again)
		}
		s.Node.WaitIdle()
		if got := order(s.Target.Requests()[2:]); got != "a0 a1 a2 b0" {
			t.Errorf("served %s", got)
		}
	}, fixture.Takes(1000, 1))
}

// A backlog limit from a response expires like any other hint, even if the only request that could lift it is an hour away.
func TestBacklogHintExpires(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Reply(nodetest.Status(503).With("Retry-After", "3600").With("X-Aqueduct-Max-Backlog", "1"), nodetest.Text("done"))
		s.Submit(fixture.Labelled("a", 0))
		<-time.After(10 * time.Second)
		reason, again := trySubmit(s, fixture.Labelled("b", 0))
		if reason != "upstream_queue" && reason != "queue_fair_share" || again != 20*time.Second {
			t.Fatalf("refused for %q with Retry-After %v, want what is left of 30 s", reason, again)
		}
		<-time.After(again)
		wantRejection(s, "", fixture.Labelled("b", 1))
		if got := s.TargetView(); got.MaxBacklog != nil {
			t.Errorf("shown as %d", *got.MaxBacklog)
		}
	}, fixture.Takes(1000, 1))
}

// An absurdly large Retry-After is capped at the node's maximum, for the job and for the tenant's other jobs.
func TestHugeRetryAfterIsCapped(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "99999999999999999999"),
			nodetest.Status(429).With("Retry-After", "9223372037"), nodetest.Text("done"))
		start := time.Now()
		first, second := s.Submit(), s.Submit()
		s.Settled(first)
		s.Settled(second)
		if took := time.Since(start); took < time.Hour || took > 3*time.Hour {
			t.Errorf("both were done after %v", took)
		}
		if n := s.Calls(); n != 4 {
			t.Errorf("%d calls", n)
		}
	}, fixture.Takes(10, 1))
}
