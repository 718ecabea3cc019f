package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// wantProgress checks the newest job, alone and in the list. It compares whole seconds.
func (s *stage) wantProgress(want client.Progress) {
	s.t.Helper()
	var list struct {
		Jobs []client.Job `json:"jobs"`
	}
	s.getJSON("/jobs?limit=1", &list)
	want.ElapsedMS = want.WaitMS + want.RunMS
	for _, got := range []client.Progress{list.Jobs[0].Progress, s.get(list.Jobs[0].JobID).Progress} {
		for _, ms := range []*int64{&got.ElapsedMS, &got.WaitMS, &got.RunMS} {
			*ms = (*ms + 500) / 1000 * 1000
		}
		if got != want {
			s.t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestAJobExplainsItsTimeInEachPhase(t *testing.T) {
	play(t, func(_ *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("done").Late(3 * time.Second))
		s.override(http.MethodPost, "/targets/target.test/pause", "")
		s.submit()
		s.submit()
		time.Sleep(24 * time.Second)
		s.wantProgress(client.Progress{Phase: "waiting", WaitMS: 24_000, WaitReason: "paused"})
		s.override(http.MethodPost, "/targets/target.test/resume", "")
		time.Sleep(time.Second)
		s.wantProgress(client.Progress{Phase: "waiting", WaitMS: 25_000, WaitReason: "max_concurrent"})
		time.Sleep(4 * time.Second)
		s.wantProgress(client.Progress{Phase: "running", WaitMS: 27_000, RunMS: 2000, WaitReason: "paused", Backend: "target.test"})
		time.Sleep(time.Minute)
		s.node.Kill(deaths()[0])
		s.node.Start()
		s.wantProgress(client.Progress{Phase: "finished", WaitMS: 27_000, RunMS: 3000, WaitReason: "paused", Backend: "target.test"})
	}, func(c *node.Config) { c.Targets.Default.MaxConcurrent = 1 })
}

func TestAJobThatEndsInItsQueueKeepsItsWaitReason(t *testing.T) {
	for reason, limit := range map[string]func(*node.Config){
		"rps":             func(c *node.Config) { c.Targets.Default.RPS = 0.01 },
		"cost_per_minute": func(c *node.Config) { c.Targets.Default.Metering.CostPerMinute = 1 },
	} {
		t.Run(reason, func(t *testing.T) {
			play(t, func(_ *testing.T, s *stage) {
				s.submit()
				id := s.submit()
				time.Sleep(10 * time.Second)
				s.wantProgress(client.Progress{Phase: "waiting", WaitMS: 10_000, WaitReason: reason})
				s.override(http.MethodPost, "/jobs/"+id+"/cancel", "")
				s.wantProgress(client.Progress{Phase: "finished", WaitMS: 10_000, WaitReason: reason})
			}, limit)
		})
	}
}
