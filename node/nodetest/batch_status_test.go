package nodetest_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
)

func TestRunningBatchIsNoDelayedJob(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(echoAfter(time.Second))
		id := s.keyHolder().start(10)
		time.Sleep(1700 * time.Millisecond)
		if got := okJSON[api.Stats](t, s.batchCaller("").do("GET /stats", "")); got.Delayed != 0 || got.Backlog != 9 {
			t.Errorf("got %d delayed and %d unfinished jobs, want 0 and 9", got.Delayed, got.Backlog)
		}
		if got := s.keyHolder().batch(id).Aquifer; got.DrainMS < 6000 || got.DrainMS > 9000 {
			t.Errorf("eight lines of a second each wait, and the batch reports %+v", got)
		}
	}, localBatches, takes(100, 1))
}
