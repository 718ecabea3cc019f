package jobs_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantProgress checks the newest job, alone and in the list. It compares whole seconds.
func wantProgress(s *fixture.Stage, want client.Progress) {
	s.T.Helper()
	var list struct {
		Jobs []client.Job `json:"jobs"`
	}
	s.GetJSON("/jobs?limit=1", &list)
	want.ElapsedMS = want.WaitMS + want.RunMS
	for _, got := range []client.Progress{list.Jobs[0].Progress, s.Get(list.Jobs[0].JobID).Progress} {
		for _, ms := range []*int64{&got.ElapsedMS, &got.WaitMS, &got.RunMS} {
			*ms = (*ms + 500) / 1000 * 1000
		}
		if got != want {
			s.T.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestAJobExplainsItsTimeInEachPhase(t *testing.T) {
	fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
		s.Override(http.MethodPost, "/targets/target.test/pause", "")
		s.Submit()
		s.Submit()
		time.Sleep(24 * time.Second)
		wantProgress(s, client.Progress{Phase: "waiting", WaitMS: 24_000, WaitReason: "paused"})
		s.Override(http.MethodPost, "/targets/target.test/resume", "")
		time.Sleep(time.Second)
		wantProgress(s, client.Progress{Phase: "waiting", WaitMS: 25_000, WaitReason: "max_concurrent"})
		time.Sleep(4 * time.Second)
		wantProgress(s, client.Progress{Phase: "running", WaitMS: 27_000, RunMS: 2000, WaitReason: "paused", Backend: "target.test"})
		time.Sleep(time.Minute)
		s.Node.Kill(fixture.Deaths()[0])
		s.Node.Start()
		wantProgress(s, client.Progress{Phase: "finished", WaitMS: 27_000, RunMS: 3000, WaitReason: "paused", Backend: "target.test"})
	}, func(c *node.Config) { c.Targets.Default.MaxConcurrent = 1 })
}

func TestAJobThatEndsInItsQueueKeepsItsWaitReason(t *testing.T) {
	for reason, limit := range map[string]func(*node.Config){
		"rps":             func(c *node.Config) { c.Targets.Default.RPS = 0.01 },
		"cost_per_minute": func(c *node.Config) { c.Targets.Default.Metering.CostPerMinute = 1 },
	} {
		t.Run(reason, func(t *testing.T) {
			fixture.Play(t, func(_ *testing.T, s *fixture.Stage) {
				s.Submit()
				id := s.Submit()
				time.Sleep(10 * time.Second)
				wantProgress(s, client.Progress{Phase: "waiting", WaitMS: 10_000, WaitReason: reason})
				s.Override(http.MethodPost, "/jobs/"+id+"/cancel", "")
				wantProgress(s, client.Progress{Phase: "finished", WaitMS: 10_000, WaitReason: reason})
			}, limit)
		})
	}
}

func TestAJobThatWaitedForItsNodeSaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		before, down time.Duration
		want         string
	}{
		"a long outage":                {time.Second, 2 * time.Minute, "not_ready"},
		"a short restart in a backlog": {30 * time.Second, 2 * time.Second, "rps"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				var last string
				for range 40 {
					last = s.Submit()
				}
				time.Sleep(c.before)
				s.Node.Kill(fixture.Deaths()[0])
				time.Sleep(c.down)
				s.Node.Start()
				time.Sleep(time.Minute)
				if got := s.Get(last).Progress; got.Phase != "finished" || got.WaitReason != c.want {
					t.Errorf("got %+v, want the reason %q", got, c.want)
				}
			}, func(c *node.Config) { c.Targets.Default.RPS = 1 })
		})
	}
}
