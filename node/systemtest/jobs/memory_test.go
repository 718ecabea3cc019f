package jobs_test

import (
	"flag"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// narrow raises the response size limit so that the memory budget fits only one such response.
func narrow(c *node.Config) {
	c.MemoryLimitMB, c.MaxResponseBytes = 8000, 1<<30
	c.ShutdownTimeoutSeconds = 10
}

// playTight is Play with a memory limit that fits one 13 MB payload at a time. The limit counts all memory of the process, also
// what earlier tests have left. So the test runs in a process of its own.
func playTight(t *testing.T, scene func(t *testing.T, s *fixture.Stage), edit ...func(*node.Config)) {
	t.Helper()
	only := "^" + t.Name() + "$"
	if flag.Lookup("test.run").Value.String() == only {
		fixture.Play(t, scene, append(edit, func(c *node.Config) { c.MemoryLimitMB, c.MaxResponseBytes = 400, 16<<20 })...)
		return
	}
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run", only, "-test.cpu", "1", "-test.v").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("in its own process: %v\n%s", err, out)
	}
}

// A webhook whose payload exceeds the free memory budget waits until another delivery releases it.
func TestLargeDeliveriesWaitForMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("results of 13 MB are slow under the race detector")
	}
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("y", 13<<20)))
		s.Receiver.Reply(nodetest.Status(http.StatusServiceUnavailable), nodetest.Status(http.StatusOK).Late(time.Second))
		var ids []string
		for range 3 {
			ids = append(ids, s.Submit())
		}
		for _, id := range ids {
			if j := s.Settled(id); j.Webhook.State != job.WebhookDelivered {
				t.Errorf("job went %s", fixture.Story(j))
			}
		}
	}, fixture.Takes(100, 3))
}

// Webhooks that have waited long for memory are paced again instead of leaving in a burst.
func TestLargeDeliveriesStayPaced(t *testing.T) {
	if testing.Short() {
		t.Skip("results of 13 MB are slow under the race detector")
	}
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("y", 13<<20)))
		s.Receiver.Reply(nodetest.Status(http.StatusOK).Late(12*time.Second), nodetest.Status(http.StatusOK))
		var ids []string
		for range 4 {
			ids = append(ids, s.Submit())
		}
		for _, id := range ids {
			if j := s.Settled(id); j.Webhook.State != job.WebhookDelivered || j.Webhook.Attempts != 1 {
				t.Errorf("job went %s", fixture.Story(j))
			}
		}
		requests := s.Receiver.Requests()
		for i := 1; i < len(requests); i++ {
			if d := requests[i].At.Sub(requests[i-1].At); d < 3900*time.Millisecond {
				t.Errorf("deliveries %d and %d left in %v", i-1, i, d)
			}
		}
	}, fixture.Takes(100, 4), func(c *node.Config) { c.Webhooks.Default.RPS = 0.25 })
}

// A hanging receiver does not use up the memory budget of other receivers.
func TestLargeDeliveriesBesideAReceiverThatHangs(t *testing.T) {
	playTight(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("y", 1<<20)))
		hangs := s.Fleet.Receiver("hangs.test")
		hangs.Reply(nodetest.Status(http.StatusOK).Late(time.Minute), nodetest.Status(http.StatusOK))
		for range 3 {
			s.Submit(func(sub *client.Submission) { sub.WebhookURL = hangs.URL("/") })
		}
		s.Until(time.Second, "a delivery that hangs", func() bool { return len(hangs.Requests()) > 0 })
		from := time.Now()
		for range 3 {
			s.Settled(s.Submit())
		}
		if took := time.Since(from); took > 10*time.Second {
			t.Errorf("deliveries to another receiver took %v", took)
		}
	}, fixture.Takes(100, 3))
}
