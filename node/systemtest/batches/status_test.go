package batches_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRunningBatchIsNoDelayedJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(time.Second))
		id := s.KeyHolder().Start(10)
		time.Sleep(1700 * time.Millisecond)
		if got := fixture.OKJSON[api.Stats](t, s.BatchCaller("").Do("GET /stats", "")); got.Delayed != 0 || got.Backlog != 9 {
			t.Errorf("got %d delayed and %d unfinished jobs, want 0 and 9", got.Delayed, got.Backlog)
		}
		if got := s.KeyHolder().Batch(id).Aquifer; got.DrainMS < 6000 || got.DrainMS > 9000 {
			t.Errorf("eight lines of a second each wait, and the batch reports %+v", got)
		}
	}, fixture.LocalBatches, fixture.Takes(100, 1))
}
