package fleet_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A node that has been idle for long enough reports all finished jobs to the sink and then deletes exactly those.
func TestDrainModeReleasesAnIdleNode(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		sink := s.Fleet.Target("sink.test")
		first, second := s.Submit(), s.Submit(fixture.User("other"))
		s.Node.WaitIdle()
		if status, answer := s.Ask(http.MethodGet, "/health", ""); status != 200 || !strings.Contains(answer, `"drain":{"state":"active"`) {
			t.Errorf("health: %d %s", status, answer)
		}
		s.Until(10*time.Minute, "handed over", func() bool { return len(s.ReportedKeys(sink)) == 2 })
		<-time.After(time.Second)
		for _, id := range []string{first, second} {
			if _, err := s.Node.Client().Get(t.Context(), id); err == nil {
				t.Errorf("job %s is still known", id)
			}
		}
		third := s.Submit()
		s.Node.WaitIdle()
		s.Until(10*time.Minute, "handed over again", func() bool { return len(s.ReportedKeys(sink)) == 3 })
		if got := s.ReportedKeys(sink); got[2] != third {
			t.Errorf("got %v", got)
		}
	}, fixture.DrainModeTo("http://sink.test/"), fixture.Takes(100, 10))
}

// A batch that the sink rejects is kept and resent, even after a restart. No job is deleted before that.
func TestLedgerSurvivesAFailingSink(t *testing.T) {
	for _, by := range fixture.Deaths() {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.MayFail = true
				sink := s.Fleet.Target("sink.test")
				sink.Reply(nodetest.Status(500))
				id := s.Submit()
				s.Node.WaitIdle()
				s.Until(10*time.Minute, "told in vain", func() bool { return len(sink.Requests()) > 2 })
				s.Node.Kill(by)
				sink.Reply(nodetest.Status(200))
				before := len(s.ReportedKeys(sink))
				s.Node.Start()
				fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
				s.Until(10*time.Minute, "told again", func() bool { return len(s.ReportedKeys(sink)) == before+1 })
				if got := s.ReportedKeys(sink); got[before] != id {
					t.Errorf("got %v", got)
				}
			}, fixture.DrainModeTo("http://sink.test/"))
		})
	}
}

// A stopping node flushes its ledger once.
func TestShutdownFlushesTheLedger(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		sink := s.Fleet.Target("sink.test")
		id := s.Submit()
		s.Node.WaitIdle()
		s.Node.Stop()
		if got := s.ReportedKeys(sink); len(got) != 1 || got[0] != id {
			t.Errorf("got %v", got)
		}
		s.Node.Start()
		<-time.After(10 * time.Minute)
		if got := s.ReportedKeys(sink); len(got) != 1 {
			t.Errorf("got %v", got)
		}
	}, fixture.DrainModeTo("http://sink.test/"))
}

// A node in drain mode does not start without a sink.
func TestDrainModeNeedsItsSink(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		for setting, edit := range map[string]func(*node.Config){
			"AQUIFER_DRAIN_WEBHOOK_URL": fixture.DrainModeTo(""),
			"AQUIFER_DRAIN_SINK":        func(c *node.Config) { c.Drain.Enabled, c.Drain.Sink = true, "pigeon" },
		} {
			if err := f.NewNode(setting, edit).TryStart(); err == nil || !strings.Contains(err.Error(), setting) {
				t.Errorf("started: %v", err)
			}
		}
	})
}
