package nodetest_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestJobShowsModelTokensAndWhetherItCanBeRedriven(t *testing.T) {
	onBothStores(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text(usageBody) })
		for _, headers := range [][]string{{"OpenAI-Project", "p"}, {"Idempotency-Key", "k"}} {
			j := s.ended(s.askModel("large", headers...).id())
			if a := j.Attempts[0]; j.Route != "api" || j.Model != "large" || a.InputTokens != 30 || a.OutputTokens != 12 {
				t.Errorf("%v: got %+v", headers, j)
			}
			_, err := s.node.Client().Redrive(t.Context(), j.JobID)
			if keyless := headers[0] != "Idempotency-Key"; j.RequestWithheld != keyless || (err != nil) != keyless {
				t.Errorf("%v: request_withheld is %v, and the redrive: %v", headers, j.RequestWithheld, err)
			}
		}
	}, defaultRoute)
}
