package fleet_test

import (
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/registry"
	"github.com/aquifer-fleet/aquifer/registry/registrytest"
)

// controlPlane is a fake of Canalis, the control plane, on its own machine.
type controlPlane struct {
	*registrytest.Canalis
	t       *testing.T
	machine *nodetest.Machine
	server  *http.Server // nil while it is down
	running sync.WaitGroup
}

// newControlPlane returns a control plane that is down. Control planes usually have a private address.
func newControlPlane(t *testing.T, f *nodetest.Fleet) *controlPlane {
	return &controlPlane{Canalis: registrytest.NewCanalis(f.Transport("canalis.test")), t: t, machine: f.Net.MachineAt("canalis.test", "10.0.0.1")}
}

// withControlPlane runs a test with a node that registers with a control plane.
func withControlPlane(t *testing.T, scene func(t *testing.T, s *fixture.Stage, c *controlPlane), edit ...func(*node.Config)) {
	t.Helper()
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		c := newControlPlane(t, f)
		defer c.Close()
		defer c.down()
		c.up()
		scene(t, fixture.NewStage(t, f, append(edit, registersWithControlPlane)...), c)
	})
}

// registersWithControlPlane configures a node to register with the control plane.
func registersWithControlPlane(c *node.Config) { c.Registry.URL = "http://canalis.test:8080/register" }

// up starts the control plane.
func (c *controlPlane) up() {
	c.t.Helper()
	l, err := c.machine.Process().Listen(c.t.Context(), "tcp", ":8080")
	if err != nil {
		c.t.Fatal(err)
	}
	c.server = &http.Server{Handler: c.Canalis, ErrorLog: log.New(io.Discard, "", 0)}
	c.running.Go(func() { _ = c.server.Serve(l) })
}

// down stops the control plane and closes its connections.
func (c *controlPlane) down() {
	_ = c.server.Close()
	c.running.Wait()
}

// knows reports whether the node is the only one registered.
func (c *controlPlane) knows() bool {
	list := c.Instances()
	return len(list) == 1 && strings.HasSuffix(list[0], ":80")
}

// reportedKeys returns the last state that the control plane accepted.
func (c *controlPlane) lastState() registry.State {
	states := c.States()
	if len(states) == 0 {
		return ""
	}
	return states[len(states)-1]
}

// wantPingInterval checks that pings arrived at the given interval, or up to 10% sooner.
func (c *controlPlane) wantPingInterval(interval time.Duration) {
	c.t.Helper()
	pings := c.Pings()
	if len(pings) < 2 {
		c.t.Errorf("%d pings", len(pings))
	}
	for i := 1; i < len(pings); i++ {
		if gap := pings[i].At.Sub(pings[i-1].At); gap > interval || gap < interval*9/10 {
			c.t.Fatalf("ping %d came after %v", i, gap)
		}
	}
}

// submitViaControlPlane submits a job through the control plane.
func submitViaControlPlane(s *fixture.Stage, body string) (status int, answer string) {
	s.T.Helper()
	req, err := http.NewRequestWithContext(s.T.Context(), http.MethodPost, "http://canalis.test:8080/jobs", strings.NewReader(body))
	if err != nil {
		s.T.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.Transport("caller.test").RoundTrip(req)
	if err != nil {
		s.T.Errorf("hand in: %v", err)
		return 0, ""
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		s.T.Errorf("hand in: %v", err)
	}
	return resp.StatusCode, string(data)
}
