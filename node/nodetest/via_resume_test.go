package nodetest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func resumeFor(d time.Duration) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"api": {URL: "http://target.test/v1/", ResumeFor: d}}
	}
}

// abandon starts a call, and hangs up after a second.
func (s *stage) abandon(headers ...string) *viaCall {
	c := s.startVia(headers...)
	time.Sleep(time.Second)
	c.hangUp()
	time.Sleep(time.Second)
	return c
}

func (s *stage) retryVia(headers ...string) *viaCall {
	return s.startVia(append(headers, "X-Stainless-Retry-Count", "1")...)
}

func TestRetryTakesOverAnOrphanedCall(t *testing.T) {
	for name, body := range map[string]string{"small": "done", "large": numbered(200_000)} {
		for when, pause := range map[string]time.Duration{"running": 0, "ended": 20 * time.Second} {
			t.Run(name+" "+when, func(t *testing.T) {
				play(t, func(t *testing.T, s *stage) {
					s.target.Reply(nodetest.Text(body).Late(10 * time.Second))
					s.abandon("X-Stainless-Retry-Count", "0", "X-Stainless-Timeout", "1")
					s.abandon("X-Stainless-Retry-Count", "1")
					time.Sleep(pause)
					s.startVia("X-Stainless-Retry-Count", "2").wantBody(t, body)
					time.Sleep(2 * time.Minute)
					s.wantJobs("completed")
					s.retryVia().wantBody(t, body) // a delivered response is not given away again
					s.wantTargetRequests(2)
				}, resumeFor(time.Minute))
			})
		}
	}
}

func TestOnlyTheSameRequestsRetryTakesOver(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("mine").Late(10*time.Second), nodetest.Text("other"))
		mine := []string{"Authorization", "Bearer one", "X-Aqueduct-User-ID", "ann", "Private-Token", "a"}
		with := func(i int, value string) []string { return slices.Replace(slices.Clone(mine), i, i+1, value) }
		live := s.startVia(mine...)
		s.retryVia(mine...).wantBody(t, "other") // the first call still has its client
		live.hangUp()
		time.Sleep(time.Second)
		s.startVia(mine...).wantBody(t, "other")
		s.retryVia(with(1, "Bearer two")...).wantBody(t, "other")
		s.retryVia(with(3, "bob")...).wantBody(t, "other")
		s.retryVia(with(5, "b")...).wantBody(t, "other")
		s.startViaRequest("POST", "/via/api/chat", "another", append(mine, "X-Stainless-Retry-Count", "1")...).wantBody(t, "other")
		s.retryVia(mine...).wantBody(t, "mine")
	}, resumeFor(time.Minute), takes(100, 10))
}

func TestRepeatWithAnotherKeyInACustomHeaderIsRejected(t *testing.T) {
	for _, name := range []string{"Private-Token", "Xi-Api-Key"} {
		play(t, func(t *testing.T, s *stage) {
			s.target.Reply(nodetest.Text("mine").Late(10 * time.Second))
			first := s.startVia("Idempotency-Key", "k", name, "one")
			s.startVia("Idempotency-Key", "k", name, "two").want(t, 422, "different request")
			first.wantBody(t, "mine")
			s.startVia("Idempotency-Key", "k").want(t, 422, "different request")
			s.startVia("Idempotency-Key", "k", name, "one", "Cookie", "new").wantBody(t, "mine")
			s.wantTargetRequests(1)
		}, resumeFor(0))
	}
}

func TestOrphanKeepsItsPlaceInTheQueue(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("1").Late(10*time.Second), nodetest.Text("2"), nodetest.Text("3"))
		s.startVia()
		s.abandon()
		later := s.startVia()
		s.retryVia().wantBody(t, "2")
		later.wantBody(t, "3")
	}, resumeFor(time.Minute), takes(100, 1))
}

func TestOrphanIsCancelledAfterResumeFor(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		s.abandon()
		s.abandon()
		time.Sleep(25 * time.Second)
		s.wantJobs("queued, queued")
		time.Sleep(5 * time.Second)
		s.wantJobs("failed cancelled, failed cancelled")
	}, resumeFor(30*time.Second), takes(100, 1), longAttempts)
}

func TestReaderKeepsAnOrphanRunning(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(slowStream)
		first := s.startVia()
		time.Sleep(15 * time.Second)
		first.hangUp()
		time.Sleep(time.Second)
		s.readResponse(first.id(), "").wantBody(t, slowBody)
		s.wantJobs("completed")
	}, resumeFor(5*time.Second), longAttempts)
}

func TestRetryDoesNotInheritAnOrphansFailure(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(500).Late(3*time.Second), nodetest.Text("done"))
		s.abandon()
		time.Sleep(5 * time.Second)
		s.retryVia().wantBody(t, "done")
	}, resumeFor(time.Minute))
}

func TestShutdownWaitsOnlyBrieflyForAnOrphansRetry(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Hang())
		s.abandon()
		start := time.Now()
		if s.node.Stop(); time.Since(start) > 10*time.Second {
			t.Errorf("the shutdown took %v", time.Since(start))
		}
	}, resumeFor(time.Hour), longAttempts)
}
