package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestStatsHistoryKeepsTheLastHour(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		time.Sleep(90 * time.Minute)
		s.settled(s.submit())
		time.Sleep(30 * time.Minute)
		var history struct{ Samples []api.Stats }
		s.getJSON("/stats/history", &history)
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
	play(t, func(t *testing.T, s *stage) {
		s.settled(s.submit())
		s.settled(s.submit())
		s.send(http.MethodPost, "/jobs/"+s.submit(delayedBy(time.Hour))+"/cancel", nil, nil)
		s.target.Reply(nodetest.Reset())
		s.settled(s.submit(retries(0)))
		var got api.Stats
		s.getJSON("/stats", &got)
		if got.Completed != 2 || got.Cancelled != 1 || got.Failed != 1 {
			t.Errorf("got %+v, want 2 completed jobs, 1 cancelled and 1 failed", got)
		}
	})
}
