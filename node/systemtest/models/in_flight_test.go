package models_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestCallIsNotInFlightWhileItsResultIsStored(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(2 * time.Second) })
		call := s.StartVia("Idempotency-Key", "k")
		time.Sleep(time.Second)
		s.WantInFlight(1, 1)
		s.Node.Disk.Stick(true)
		time.Sleep(2 * time.Second)
		s.WantInFlight(0, 0)
		s.Node.Disk.Stick(false)
		call.Want(t, 200, "done")
	}, fixture.DefaultRoute)
}

func TestRoutesCountRequestsInFlightAndNotClients(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(5 * time.Second) })
		s.Send("POST", "/targets/target.test/pause", nil, nil)
		calls := s.Burst(9, "m", "Idempotency-Key", "same")
		s.Submit()
		s.Send("POST", "/targets/target.test/resume", nil, nil)
		time.Sleep(3 * time.Second)
		s.WantInFlight(2, 1)
		fixture.WantAll(t, calls, 200, "done", time.Minute)
	}, fixture.Route(0), fixture.Takes(100, 100))
}
