package outage_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestOutageThatBeginsDuringARestartIsAwaited(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			if crashes {
				time.Sleep(11 * time.Second)
				s.Node.Kill(nodetest.ProcessDeath)
			} else {
				s.Node.Stop()
			}
			s.Target.Stop()
			s.Receiver.Stop()
			s.Node.Start()
			id := s.Submit()
			time.Sleep(time.Minute)
			s.Target.Start()
			time.Sleep(20 * time.Minute)
			s.Receiver.Start()
			wantDelivered(t, s, []string{id})
		})
	}
}

func TestHostThatHasRespondedToOneMemberIsAwaitedByAll(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
			wantDelivered(t, r.Stage, submit(r.Stage, 1, 1))
			time.Sleep(2 * time.Second)
			end := begin(r.Target)
			ids := submit(r.Stage, 60, 20)
			time.Sleep(time.Minute)
			end()
			wantDelivered(t, r.Stage, ids)
		})
	})
}
