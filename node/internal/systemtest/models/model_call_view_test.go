package models_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/systemtest/fixture"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestJobShowsModelTokensAndWhetherItCanBeRedriven(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text(usageBody) })
		for _, headers := range [][]string{{"OpenAI-Project", "p"}, {"Idempotency-Key", "k"}} {
			j := s.Ended(s.AskModel("large", headers...).ID())
			if a := j.Attempts[0]; j.Route != "api" || j.Model != "large" || a.InputTokens != 30 || a.OutputTokens != 12 {
				t.Errorf("%v: got %+v", headers, j)
			}
			_, err := s.Node.Client().Redrive(t.Context(), j.JobID)
			if keyless := headers[0] != "Idempotency-Key"; j.RequestWithheld != keyless || (err != nil) != keyless {
				t.Errorf("%v: request_withheld is %v, and the redrive: %v", headers, j.RequestWithheld, err)
			}
		}
	}, fixture.DefaultRoute)
}
