package jobs_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestStatsHistoryKeepsTheLastHour(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		time.Sleep(90 * time.Minute)
		s.Settled(s.Submit())
		time.Sleep(30 * time.Minute)
		var history struct{ Samples []api.Stats }
		s.GetJSON("/stats/history", &history)
		first, last := history.Samples[0], history.Samples[len(history.Samples)-1]
		if span := time.Duration(last.Time-first.Time) * time.Millisecond; span != time.Hour || len(history.Samples) != 721 {
			t.Errorf("%d samples span %v, want 721 in an hour", len(history.Samples), span)
		}
		if first.Accepted != 0 || last.Accepted != 1 || time.Since(time.UnixMilli(last.Time)) > 5*time.Second {
			t.Errorf("the history goes from %+v to %+v", first, last)
		}
	})
}

func TestStatsCountJobsByOutcome(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Settled(s.Submit())
		s.Settled(s.Submit())
		s.Send(http.MethodPost, "/jobs/"+s.Submit(fixture.DelayedBy(time.Hour))+"/cancel", nil, nil)
		s.Target.Reply(nodetest.Reset())
		s.Settled(s.Submit(retries(0)))
		var got api.Stats
		s.GetJSON("/stats", &got)
		if got.Completed != 2 || got.Cancelled != 1 || got.Failed != 1 {
			t.Errorf("got %+v, want 2 completed jobs, 1 cancelled and 1 failed", got)
		}
	})
}
