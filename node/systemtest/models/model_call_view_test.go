package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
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

func TestPeersCopyOfACallKeepsItsModelAndCountsWhenRedriven(t *testing.T) {
	playTeamCluster(t, func(t *testing.T, s *teamStage, nodes []*nodetest.Node) {
		id := s.send("app", teamPath, teamCall, "Idempotency-Key", "k").Want(t, http.StatusOK, "").ID()
		restartEach(nodes)
		for _, s.Node = range nodes {
			s.As("admin", "POST", "/jobs/"+id+"/redrive?again=true", "").Want(t, http.StatusCreated, "")
		}
		s.Until(10*time.Minute, "the redriven calls", func() bool { return s.executed.Load() == 4 })
		time.Sleep(time.Minute)
		s.As("admin", "GET", "/usage?model=m", "").Want(t, http.StatusOK, `"calls":4`)
		for _, s.Node = range nodes {
			s.As("admin", "GET", "/jobs/"+id, "").Want(t, http.StatusOK, `"model":"m"`)
		}
	})
}
