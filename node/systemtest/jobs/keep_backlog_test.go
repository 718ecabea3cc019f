package jobs_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestStopThatKeepsTheBacklogWaitsOnlyForAttempts(t *testing.T) {
	for name, edit := range map[string]func(*node.Config){"jobs": func(*node.Config) {}, "site": fixture.OwnPort(node.Route{URL: "http://site.test"})} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.KeepsWork = true
				s.Target.Answer(fixture.EchoAfter(3 * time.Second))
				for range 20 {
					s.Submit()
				}
				time.Sleep(time.Second)
				if took := s.Node.Stop(); took < 1500*time.Millisecond || took > 3*time.Second {
					t.Errorf("the stop took %v, want the 2 s that the attempt has left", took)
				}
				s.WantTargetRequests(1)
				s.Node.Start()
				s.Node.WaitIdle()
				s.WantTargetRequests(20)
			}, fixture.Takes(10, 1), edit, func(c *node.Config) { c.ShutdownKeepBacklog = true })
		})
	}
}

func TestMemberThatWasAloneAcceptsJobsSoonAfterARestart(t *testing.T) {
	fixture.RunCluster(t, "gossip", 1, func(_ *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second)
		r.Node.Stop()
		r.Node.Start()
		time.Sleep(2 * time.Second)
		r.Settled(r.Submit())
	})
}
