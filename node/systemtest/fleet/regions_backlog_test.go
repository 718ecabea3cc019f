package fleet_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The first rejection opens the breaker while the other requests are being stored.
func TestBurstIsRedirectedWhileTheBreakerOpens(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503).Late(time.Millisecond), "ord")
		var clients sync.WaitGroup
		for i := range 50 {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * 50 * time.Microsecond)
				g.Want(g.Send("POST", "ord", "/proxy", g.Job("GET", fmt.Sprint("k", i), nil), "X-Aqueduct-Durability", "sync"), 200, "ams", "ams")
			})
		}
		clients.Wait()
	})
}

func TestBacklogDoesNotEndTheRedirectsOfATargetThatStillFails(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503).Late(time.Second), "ord")
		g.Want(g.Proxy("ord", "GET", "opens the breaker"), 200, "ams", "ams")
		for i := range 30 {
			g.Want(g.Send("POST", "ord", "/jobs", g.Job("GET", fmt.Sprint("queued", i), nil)), 201, "", "")
		}
		time.Sleep(7 * time.Second)
		g.Want(g.Proxy("ord", "GET", "after the cooldown"), 200, "ams", "ams")

		g.Respond(nodetest.Text("ord").Late(time.Second), "ord")
		time.Sleep(10 * time.Second)
		g.Want(g.Proxy("ord", "GET", "after the recovery"), 200, "", "ord")
	})
}
