package jobs_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The target has executed the request and would send the same header again.
func TestOversizedResponseHeaderFailsTheJobAfterOneAttempt(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").With("X-Large", strings.Repeat("x", 2<<20)))
		j := s.Settled(s.Submit())
		if j.Status != job.Failed || len(j.Attempts) != 1 || j.Attempts[0].Error != job.HeaderTooLarge || s.Calls() != 1 {
			t.Errorf("%d requests, job %+v", s.Calls(), j)
		}
	})
}
