package models_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func resumeFor(d time.Duration) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test/v1/", ResumeFor: d}}
	}
}

func TestRetryTakesOverAnOrphanedCall(t *testing.T) {
	for name, body := range map[string]string{"small": "done", "large": fixture.Numbered(200_000)} {
		for when, pause := range map[string]time.Duration{"running": 0, "ended": 20 * time.Second} {
			t.Run(name+" "+when, func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
					s.Target.Reply(nodetest.Text(body).Late(10 * time.Second))
					s.Abandon("X-Stainless-Retry-Count", "0", "X-Stainless-Timeout", "1")
					s.Abandon("X-Stainless-Retry-Count", "1")
					time.Sleep(pause)
					s.StartVia("X-Stainless-Retry-Count", "2").WantBody(t, body)
					time.Sleep(2 * time.Minute)
					s.WantJobs("completed")
					s.RetryVia().WantBody(t, body) // a delivered response is not given away again
					s.WantTargetRequests(2)
				}, resumeFor(time.Minute))
			})
		}
	}
}

func TestOnlyTheSameRequestsRetryTakesOver(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("mine").Late(10*time.Second), nodetest.Text("other"))
		mine := []string{"Authorization", "Bearer one", "X-Aqueduct-User-ID", "ann", "Private-Token", "a"}
		with := func(i int, value string) []string { return slices.Replace(slices.Clone(mine), i, i+1, value) }
		live := s.StartVia(mine...)
		s.RetryVia(mine...).WantBody(t, "other") // the first call still has its client
		live.HangUp()
		time.Sleep(time.Second)
		s.StartVia(mine...).WantBody(t, "other")
		s.RetryVia(with(1, "Bearer two")...).WantBody(t, "other")
		s.RetryVia(with(3, "bob")...).WantBody(t, "other")
		s.RetryVia(with(5, "b")...).WantBody(t, "other")
		s.StartViaRequest("POST", "/via/api/chat", "another", append(mine, "X-Stainless-Retry-Count", "1")...).WantBody(t, "other")
		s.RetryVia(mine...).WantBody(t, "mine")
	}, resumeFor(time.Minute), fixture.Takes(100, 10))
}

func TestRepeatWithAnotherKeyInACustomHeaderIsRejected(t *testing.T) {
	for _, name := range []string{"Private-Token", "Xi-Api-Key"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("mine").Late(10 * time.Second))
			first := s.StartVia("Idempotency-Key", "k", name, "one")
			s.StartVia("Idempotency-Key", "k", name, "two").Want(t, 422, "different request")
			first.WantBody(t, "mine")
			s.StartVia("Idempotency-Key", "k").Want(t, 422, "different request")
			s.StartVia("Idempotency-Key", "k", name, "one", "Cookie", "new").WantBody(t, "mine")
			s.WantTargetRequests(1)
		}, resumeFor(0))
	}
}

func TestOrphanKeepsItsPlaceInTheQueue(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("1").Late(10*time.Second), nodetest.Text("2"), nodetest.Text("3"))
		s.StartVia()
		s.Abandon()
		later := s.StartVia()
		s.RetryVia().WantBody(t, "2")
		later.WantBody(t, "3")
	}, resumeFor(time.Minute), fixture.Takes(100, 1))
}

func TestOrphanIsCancelledAfterResumeFor(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		s.Abandon()
		s.Abandon()
		time.Sleep(25 * time.Second)
		s.WantJobs("queued, queued")
		time.Sleep(5 * time.Second)
		s.WantJobs("failed cancelled, failed cancelled")
	}, resumeFor(30*time.Second), fixture.Takes(100, 1), longAttempts)
}

func TestReaderKeepsAnOrphanRunning(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(slowStream)
		first := s.StartVia()
		time.Sleep(15 * time.Second)
		first.HangUp()
		time.Sleep(time.Second)
		s.ReadResponse(first.ID(), "").WantBody(t, slowBody)
		s.WantJobs("completed")
	}, resumeFor(5*time.Second), longAttempts)
}

func TestRetryDoesNotInheritAnOrphansFailure(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(500).Late(3*time.Second), nodetest.Text("done"))
		s.Abandon()
		time.Sleep(5 * time.Second)
		s.RetryVia().WantBody(t, "done")
	}, resumeFor(time.Minute))
}

func TestShutdownWaitsOnlyBrieflyForAnOrphansRetry(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang())
		s.Abandon()
		start := time.Now()
		if s.Node.Stop(); time.Since(start) > 10*time.Second {
			t.Errorf("the shutdown took %v", time.Since(start))
		}
	}, resumeFor(time.Hour), longAttempts)
}
