package jobs_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A queued job reports why it waits, its position and its estimated wait.
func TestQueuedJobReportsWhyItWaits(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503), nodetest.Status(429).With("Retry-After", "30"), nodetest.Text("done").Late(4*time.Second))
		first := s.Submit()
		<-time.After(500 * time.Millisecond)
		if w := s.Get(first).Waiting; w == nil || w.For != "backoff" || w.Position != 0 || w.ETAMS < 400 || w.ETAMS > 1100 {
			t.Errorf("after a 503: %+v", w)
		}
		s.Until(time.Minute, "told to wait", func() bool { return s.Calls() == 2 })
		if w := s.Get(first).Waiting; w == nil || w.For != "retry_after" || w.ETAMS < 29_000 || w.ETAMS > 30_000 {
			t.Errorf("after a 429: %+v", w)
		}
		s.Until(time.Minute, "sent again", func() bool { return s.Calls() == 3 })
		if w := s.Get(first).Waiting; w != nil {
			t.Errorf("while it is sent: %+v", w)
		}
		second, third := s.Submit(fixture.User("other")), s.Submit(fixture.User("other"))
		if w := s.Get(third).Waiting; w == nil || w.Position != 2 || w.For == "" || w.Since != time.Now().UnixMilli() {
			t.Errorf("behind another: %+v", w)
		}
		s.Node.WaitIdle()
		for _, id := range []string{first, second, third} {
			if w := s.Get(id).Waiting; w != nil {
				t.Errorf("afterwards: %+v", w)
			}
		}
	}, fixture.Takes(1000, 1), func(c *node.Config) { c.StreamDeliveryWaitMS = 0 })
}

// An unparsable Retry-After is recorded, and the node uses its own backoff.
func TestUnparsableRetryAfterFallsBackToBackoff(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "soon"), nodetest.Text("done"))
		id := s.Submit()
		<-time.After(500 * time.Millisecond)
		j := s.Get(id)
		if w := j.Waiting; w == nil || w.For != "backoff" || j.Attempts[0].RetryAfter != "soon" {
			t.Errorf("after %+v the job waits for %+v", j.Attempts, w)
		}
	}, fixture.Takes(1000, 1))
}
