package fleet_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/registry"
	"github.com/aquifer-fleet/aquifer/registry/registrytest"
)

// A node registers once it serves, reports at once when it starts draining, and deregisters when its work is done.
func TestRegistration(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		synctest.Wait()
		if !c.knows() || c.lastState() != registry.Active {
			t.Errorf("registered are %v as %v", c.Instances(), c.States())
		}
		s.Target.Reply(nodetest.Text("done").Late(20 * time.Second))
		id := s.Submit()
		s.Until(time.Minute, "called", func() bool { return s.Target.Open() == 1 })
		start := time.Now()
		s.Node.Leave()
		synctest.Wait()
		if c.lastState() != registry.Draining {
			t.Errorf("reported at the start of the shutdown: %v", c.States())
		}
		<-time.After(19 * time.Second)
		if c.lastState() != registry.Draining || c.knows() {
			t.Errorf("sent while the node has work: %v", c.States())
		}
		if took := s.Node.Left(start); took > 21*time.Second {
			t.Errorf("stopping took %v", took)
		}
		if got := c.States(); !slices.Equal(got, []registry.State{registry.Active, registry.Draining, registry.Offline}) {
			t.Errorf("got %v", got)
		}
		s.Node.Start()
		fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 1")
	})
}

// badHandlers returns the handlers of a misbehaving control plane.
func badHandlers() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"error":           registrytest.Status(500),
		"cut at once":     registrytest.Cut(registrytest.CutAtOnce),
		"cut in a header": registrytest.Cut(registrytest.CutInHeader),
		"cut in a body":   registrytest.Cut(registrytest.CutInBody),
		"cut in a chunk":  registrytest.Cut(registrytest.CutInChunk),
		"endless":         registrytest.Flood,
		"hanging":         registrytest.Hang,
		"late":            registrytest.Late(4 * time.Second),
	}
}

// Whatever the control plane responds, the node works, deregisters and stops in time.
func TestDeregistrationFromABadControlPlane(t *testing.T) {
	for name, answer := range badHandlers() {
		t.Run(name, func(t *testing.T) {
			withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
				c.Break(registrytest.Fault{Answer: answer, Lands: true})
				<-time.After(20 * time.Second)
				fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
				if took := s.Node.Stop(); took > 500*time.Millisecond+registry.DefaultWithdrawal {
					t.Errorf("stopping took %v", took)
				}
				if got := c.States(); len(got) < 3 || !slices.Equal(got[len(got)-2:], []registry.State{registry.Draining, registry.Offline}) {
					t.Errorf("got %v", got)
				}
			})
		})
	}
}

// A hanging control plane does not extend the shutdown beyond its timeout.
func TestDeregistrationFitsTheShutdownTimeout(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		s.Target.Reply(nodetest.Hang())
		s.Submit()
		c.Break(registrytest.Fault{Answer: registrytest.Hang})
		<-time.After(20 * time.Second)
		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took > time.Second {
			t.Errorf("stopping took %v, want no more than its second", took)
		}
		s.Node.KeepsWork = false
		c.Break(registrytest.Fault{})
		s.Target.Reply(nodetest.Status(200))
		s.Node.Start()
	}, func(c *node.Config) { c.ShutdownTimeoutSeconds = 1 })
}

// The control plane is down for an hour. The node keeps working, logs few lines, and registers again soon afterwards.
func TestControlPlaneIsDownForAnHour(t *testing.T) {
	if testing.Short() {
		t.Skip("three simulated hours are slow under the race detector")
	}
	for name, away := range map[string]func(s *fixture.Stage, c *controlPlane) (back func()){
		"down": func(_ *fixture.Stage, c *controlPlane) func() {
			c.down()
			return c.up
		},
		"cut off": func(s *fixture.Stage, c *controlPlane) func() {
			s.Net.Cut(s.Node.Machine, c.machine)
			return func() { s.Net.Heal(s.Node.Machine, c.machine) }
		},
		"hanging": func(_ *fixture.Stage, c *controlPlane) func() {
			c.Break(registrytest.Fault{Answer: registrytest.Hang})
			return func() { c.Break(registrytest.Fault{}) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
				<-time.After(time.Minute)
				back := away(s, c)
				for range 60 {
					<-time.After(time.Minute)
					fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
				}
				if len(c.Instances()) != 0 {
					t.Errorf("registered are %v", c.Instances())
				}
				back()
				s.Until(21*time.Second, "registered again", c.knows)
				if n := len(slices.DeleteFunc(s.Node.Log(), func(line string) bool { return !strings.Contains(line, "not registered") })); n == 0 || n > 12 {
					t.Errorf("%d lines of the log say that the node is not registered", n)
				}
			})
		})
	}
}

// After any kind of crash, a node registers again under the same identity.
func TestRestartRegistersAgain(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		for _, end := range []struct {
			name string
			do   func()
		}{
			{"stopped", func() { s.Node.Stop() }},
			{"killed", func() { s.Node.Kill(nodetest.ProcessDeath) }},
			{"without power", func() { s.Node.Kill(nodetest.PowerCut) }},
		} {
			end.do()
			<-time.After(10 * time.Second)
			before := len(c.Pings())
			s.Node.Start()
			synctest.Wait()
			if n := len(c.Pings()); n != before+1 || c.lastState() != registry.Active || !c.knows() {
				t.Errorf("%s: %d pings after the start, reported %v, registered are %v", end.name, n-before, c.lastState(), c.Instances())
			}
		}
		if n := c.Lapses(); n != 0 {
			t.Errorf("%d registrations lapsed", n)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		<-time.After(registry.Expiry)
		if len(c.Instances()) != 0 {
			t.Errorf("a dead node is registered")
		}
		s.Node.Start()
		s.Until(time.Second, "registered", c.knows)
	})
}

// A node's registration never lapses during a day of work.
func TestRegistrationNeverLapses(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		for i := range fixture.UnlessShort(24, 1) * 12 {
			s.Submit(fixture.User(fmt.Sprint("user-", i%3)))
			<-time.After(5 * time.Minute)
			if !c.knows() {
				t.Fatalf("registered are %v", c.Instances())
			}
		}
		if n := c.Lapses(); n != 0 {
			t.Errorf("%d registrations lapsed", n)
		}
		c.wantPingInterval(registry.DefaultInterval)
	})
}

func TestIntervalOfPings(t *testing.T) {
	withControlPlane(t, func(_ *testing.T, _ *fixture.Stage, c *controlPlane) {
		<-time.After(time.Minute)
		c.wantPingInterval(3 * time.Second)
	}, func(c *node.Config) { c.Registry.IntervalSeconds = 3 })
}

// A job from the control plane has null for every field that its client omitted.
func TestJobsFromTheControlPlane(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, _ *controlPlane) {
		const job = `{"user_id":"u","idempotent_key":%q,"method":"GET","url":%q`
		status, answer := submitViaControlPlane(s, fmt.Sprintf(job+`,"webhook_url":%q}`, "a", s.Target.URL("/work"), s.Receiver.URL("/hook")))
		if status != http.StatusCreated || !strings.Contains(answer, `"status":"queued"`) {
			t.Errorf("response: %d %s", status, answer)
		}
		s.Node.WaitIdle()
		if got := s.Target.Requests(); len(got) != 1 || got[0].Method != "GET" || len(got[0].Body) != 0 {
			t.Errorf("the target got %+v", got)
		}
		if n := len(s.Receiver.Requests()); n != 1 {
			t.Errorf("%d deliveries", n)
		}
		status, answer = submitViaControlPlane(s, fmt.Sprintf(job+"}", "b", s.Target.URL("/work")))
		if status != http.StatusCreated {
			t.Errorf("without a webhook_url: response %d %s", status, answer)
		}
	})
}

// Jobs that the control plane buffered while it had no node go to the next node that registers. That node must therefore serve
// before it registers.
func TestBacklogOfTheControlPlane(t *testing.T) {
	drainMode := func(c *node.Config) { c.Drain.Enabled, c.Drain.WebhookURL = true, "http://receiver.test/drain" } // one tenant per node
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		answered := make(chan int, 2)
		for _, tenant := range []string{"ada", "bob"} {
			go func() {
				status, _ := submitViaControlPlane(s, fmt.Sprintf(`{"user_id":%q,"idempotent_key":"k","method":"GET","url":%q,"webhook_url":%q}`,
					tenant, s.Target.URL("/work"), s.Receiver.URL("/hook")))
				answered <- status
			}()
			synctest.Wait()
		}
		if n := len(answered); n != 1 {
			t.Errorf("one node was given to %d tenants", n)
		}
		s.Fleet.Node("two", registersWithControlPlane, drainMode)
		for range 2 {
			if status := <-answered; status != http.StatusCreated {
				t.Errorf("response: %d", status)
			}
		}
		if list := c.Instances(); len(list) != 2 {
			t.Errorf("registered are %v", list)
		}
	}, drainMode)
}

// Pings go through the egress guard, and follow no redirect.
func TestPingsAreGuarded(t *testing.T) {
	public := func(c *node.Config) { c.Egress = "public" }
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		<-time.After(time.Minute)
		if n := len(c.Pings()); n != 0 {
			t.Errorf("%d pings reached a private address", n)
		}
		s.Node.Stop()
		s.Node.Configure(func(c *node.Config) { c.EgressAllow = []string{"canalis.test"} })
		s.Node.Start()
		s.Until(time.Second, "registered", c.knows)
	}, public)
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		c.Break(registrytest.Fault{Answer: registrytest.Redirect(s.Target.URL("/register"))})
		<-time.After(time.Minute)
		if n := len(s.Target.Requests()); n != 0 {
			t.Errorf("%d pings were redirected", n)
		}
	}, func(c *node.Config) { c.FollowRedirects = 5 })
}

// A node that exits because its disk failed also deregisters.
func TestFailingNodeDeregisters(t *testing.T) {
	withControlPlane(t, func(t *testing.T, s *fixture.Stage, c *controlPlane) {
		synctest.Wait()
		s.Node.MayFail, s.Node.KeepsWork = true, true
		s.Node.Disk.Break(syscall.EIO, syscall.EIO)
		_, _ = s.Node.Client().Submit(t.Context(), s.Submission())
		if err := s.Node.Fallen(); err == nil {
			t.Error("no error")
		}
		if c.lastState() != registry.Offline {
			t.Errorf("got %v", c.States())
		}
	})
}
