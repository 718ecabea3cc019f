package jobs_test

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// runAndExpect runs a job with one attempt and checks its status or error.
func runAndExpect(s *fixture.Stage, want string) {
	s.T.Helper()
	j := s.Ended(s.Submit(retries(0)))
	if a := j.Attempts[0]; want != string(a.Error) && want != strconv.Itoa(a.ResponseStatus) {
		s.T.Errorf("the attempt ended with %+v, want %s", a, want)
	}
}

// fail runs the given number of jobs that fail to connect.
func fail(s *fixture.Stage, jobs int) {
	s.T.Helper()
	for range jobs {
		runAndExpect(s, "connect_refused")
	}
}

// Three refused connections in a row open a target's breaker until the cooldown ends, with or without a backlog. Queued jobs are
// still attempted meanwhile and reach the target well before the cooldown ends.
func TestUnreachableTargetOpensItsBreaker(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		fail(s, 2)
		if got := s.TargetView().Breaker; got != (fixture.ShownBreaker{State: "closed"}) {
			t.Errorf("after two failures it is %+v", got)
		}
		fail(s, 1)
		got := s.TargetView()
		if b := got.Breaker; b.State != "open" || b.Kind != "reroute" || b.Reason != "upstream_unreachable" || b.Until-b.Since != 7000 ||
			time.Now().UnixMilli()-b.Since > 1000 || got.Backlog != 0 {
			t.Errorf("after three failures it is %+v, with %d jobs left", b, got.Backlog)
		}
		if n := s.Node.Gauge("aquifer_breaker_trips_total"); n != 1 {
			t.Errorf("%v trips", n)
		}
		s.Target.Start()
		runAndExpect(s, "200")
		if b := s.TargetView().Breaker; b.State != "open" {
			t.Errorf("a success during the cooldown made it %+v", b)
		}
		<-time.After(time.Until(time.UnixMilli(got.Breaker.Until + 1)))
		if b := s.TargetView().Breaker; b != (fixture.ShownBreaker{State: "closed"}) {
			t.Errorf("after the cooldown it is %+v", b)
		}
		if all := s.Targets("/targets"); len(all) != 1 || all[0].Breaker.State != "closed" {
			t.Errorf("listed as %+v", all)
		}
	}, fixture.Takes(100, 1), func(c *node.Config) { c.Breaker.CooldownSeconds = 7 })
}

// One response between failures keeps the breaker closed. An overload signal in the response to a queued attempt does not open it.
func TestResponseKeepsTheBreakerClosed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done"), nodetest.Status(http.StatusServiceUnavailable).With("Retry-After", "9").
			With("X-Aqueduct-Reroute-Codes", "5xx").With("X-Aqueduct-Queue-Active", "true").
			With("endpoint-load-metrics", "TEXT kv_cache_usage_perc=0.99"))
		for _, want := range []string{"200", "503"} {
			s.Target.Stop()
			fail(s, 2)
			s.Target.Start()
			runAndExpect(s, want)
			if b := s.TargetView().Breaker; b != (fixture.ShownBreaker{State: "closed"}) {
				t.Errorf("it is %+v", b)
			}
		}
		s.Target.Stop()
		fail(s, 2)
		if b := s.TargetView().Breaker; b != (fixture.ShownBreaker{State: "closed"}) {
			t.Errorf("after six failures, never three in a row, it is %+v", b)
		}
		fail(s, 1)
		if b := s.TargetView().Breaker; b.State != "open" {
			t.Errorf("after three in a row it is %+v", b)
		}
	}, fixture.Takes(100, 1))
}
