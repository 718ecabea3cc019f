package models_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestUnclaimedOrphansAreNotSentAndDelayNoCall(t *testing.T) {
	for name, orphans := range map[string]int{"in memory": 5, "on disk": 100} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Text("done"))
				s.StartVia().WantBody(t, "done")
				var calls []*fixture.ViaCall
				for range orphans {
					calls = append(calls, s.StartVia())
				}
				for _, c := range calls {
					c.HangUp()
				}
				start := time.Now()
				s.StartVia().WantBody(t, "done")
				if took := time.Since(start); took > 3*time.Second {
					t.Errorf("the call behind the orphans took %v", took)
				}
				time.Sleep(10 * time.Minute)
				s.WantTargetRequests(2)
			}, resumeFor(5*time.Minute), fixture.Takes(0.5, 1))
		})
	}
}

func TestRetryStartsAnOrphanThatOthersHavePassed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("1").Late(10*time.Second), nodetest.Text("2").Late(10*time.Second), nodetest.Text("3"), nodetest.Text("4"))
		s.StartVia()
		s.Abandon()
		passing, last := s.StartVia(), s.StartVia()
		time.Sleep(10 * time.Second)
		s.RetryVia().WantBody(t, "3")
		passing.WantBody(t, "2")
		last.WantBody(t, "4")
		s.WantJobs("completed, completed, completed, completed")
	}, resumeFor(time.Minute), fixture.Takes(100, 1))
}

func TestReaderStartsAnOrphan(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("1").Late(10*time.Second), nodetest.Text("2"))
		s.StartVia()
		s.Abandon()
		time.Sleep(20 * time.Second)
		id := s.JobIDs()[0]
		if s.Get(id).Waiting == nil {
			t.Error("the orphan does not wait")
		}
		s.ReadResponse(id, "").WantBody(t, "2")
	}, resumeFor(time.Minute), fixture.Takes(100, 1))
}

func TestRejectedOrphanIsNotSentAgainUntilItIsClaimed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).Late(3*time.Second), nodetest.Text("done"))
		s.Abandon()
		time.Sleep(40 * time.Second)
		s.WantTargetRequests(1)
		s.RetryVia().WantBody(t, "done")
		s.WantJobs("completed")
	}, resumeFor(time.Minute))
}

func TestAbandonedCallWithAnIdempotencyKeyIsSent(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(10 * time.Second))
		s.StartVia()
		s.Abandon("Idempotency-Key", "k")
		time.Sleep(30 * time.Second)
		s.WantJobs("completed, completed")
	}, resumeFor(time.Minute), fixture.Takes(100, 1))
}
