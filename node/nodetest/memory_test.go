package nodetest_test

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
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// narrow raises the response size limit so that the memory budget fits only one such response.
func narrow(c *node.Config) {
	c.MemoryLimitMB, c.MaxResponseBytes = 8000, 1<<30
	c.ShutdownTimeoutSeconds = 10
}

// hog submits a job to a new target that announces a huge response and sends only its start.
func (s *stage) hog() (*nodetest.Server, string) {
	s.t.Helper()
	hog := s.Target("hog.test")
	hog.Reply(nodetest.Text(strings.Repeat("x", 200_000)).Announce(1 << 40).HangAfter(150_000))
	id := s.submit(to(hog.URL("/")), timeout(time.Minute))
	s.Until(time.Second, "memory taken", func() bool { return s.node.Gauge("aquifer_large_bodies_bytes") > 0 })
	return hog, id
}

// A response that exceeds the free memory budget waits, and is neither failed nor retried. Small responses overtake it.
func TestLargeResponseWaitsForMemory(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		hog, first := s.hog()
		body := strings.Repeat("y", egress.ModestBody)
		s.target.Reply(nodetest.Text(body))
		start := time.Now()
		second := s.submit()
		s.Until(time.Second, "waiting", func() bool { return s.node.Gauge("aquifer_large_bodies_waiting") == 1 })
		wantStory(t, s.settled(s.submit(to(s.Target("small.test").URL("/")))), "completed 200: 200; delivered after 1")
		if waited := time.Since(start); waited > 10*time.Second {
			t.Errorf("a small response waited for %v", waited)
		}
		hog.Reply(nodetest.Text("done"))
		wantStory(t, s.settled(second), "completed 200: 200; delivered after 1")
		wantStory(t, s.settled(first), "completed 200: timeout 200; delivered after 1")
		if n := len(s.target.Requests()); n != 1 {
			t.Errorf("the target was asked %d times", n)
		}
		if d := s.receiver.Of(second); len(d) != 1 || string(d[0].Message.Bytes()) != body {
			t.Errorf("%d deliveries", len(d))
		}
	}, narrow)
}

// A shutdown does not wait for the memory budget.
func TestStopWhileAResponseWaitsForMemory(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		hog, first := s.hog()
		s.target.Reply(nodetest.Text(strings.Repeat("y", egress.ModestBody)))
		second := s.submit()
		s.Until(time.Second, "waiting", func() bool { return s.node.Gauge("aquifer_large_bodies_waiting") == 1 })
		s.node.KeepsWork = true
		if took := s.node.Stop(); took > 10*time.Second {
			t.Errorf("stopping took %v", took)
		}
		s.node.KeepsWork = false
		hog.Reply(nodetest.Text("done"))
		s.node.Start()
		for _, id := range []string{first, second} {
			wantStory(t, s.settled(id), "completed 200: crashed_worker 200; delivered after 1")
		}
	}, narrow)
}

// playTight is play with a memory limit that fits one 13 MB payload at a time. The limit counts all memory of the process, also
// what earlier tests have left. So the test runs in a process of its own.
func playTight(t *testing.T, scene func(t *testing.T, s *stage), edit ...func(*node.Config)) {
	t.Helper()
	only := "^" + t.Name() + "$"
	if flag.Lookup("test.run").Value.String() == only {
		play(t, scene, append(edit, func(c *node.Config) { c.MemoryLimitMB, c.MaxResponseBytes = 400, 16<<20 })...)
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
	playTight(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text(strings.Repeat("y", 13<<20)))
		s.receiver.Reply(nodetest.Status(http.StatusServiceUnavailable), nodetest.Status(http.StatusOK).Late(time.Second))
		var ids []string
		for range 3 {
			ids = append(ids, s.submit())
		}
		for _, id := range ids {
			if j := s.settled(id); j.Webhook.State != job.WebhookDelivered {
				t.Errorf("job went %s", story(j))
			}
		}
	}, takes(100, 3))
}

// Webhooks that have waited long for memory are paced again instead of leaving in a burst.
func TestLargeDeliveriesStayPaced(t *testing.T) {
	if testing.Short() {
		t.Skip("results of 13 MB are slow under the race detector")
	}
	playTight(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text(strings.Repeat("y", 13<<20)))
		s.receiver.Reply(nodetest.Status(http.StatusOK).Late(12*time.Second), nodetest.Status(http.StatusOK))
		var ids []string
		for range 4 {
			ids = append(ids, s.submit())
		}
		for _, id := range ids {
			if j := s.settled(id); j.Webhook.State != job.WebhookDelivered || j.Webhook.Attempts != 1 {
				t.Errorf("job went %s", story(j))
			}
		}
		requests := s.receiver.Requests()
		for i := 1; i < len(requests); i++ {
			if d := requests[i].At.Sub(requests[i-1].At); d < 3900*time.Millisecond {
				t.Errorf("deliveries %d and %d left in %v", i-1, i, d)
			}
		}
	}, takes(100, 4), func(c *node.Config) { c.Webhooks.Default.RPS = 0.25 })
}

// A hanging receiver does not use up the memory budget of other receivers.
func TestLargeDeliveriesBesideAReceiverThatHangs(t *testing.T) {
	playTight(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text(strings.Repeat("y", 1<<20)))
		hangs := s.Receiver("hangs.test")
		hangs.Reply(nodetest.Status(http.StatusOK).Late(time.Minute), nodetest.Status(http.StatusOK))
		for range 3 {
			s.submit(func(sub *client.Submission) { sub.WebhookURL = hangs.URL("/") })
		}
		s.Until(time.Second, "a delivery that hangs", func() bool { return len(hangs.Requests()) > 0 })
		from := time.Now()
		for range 3 {
			s.settled(s.submit())
		}
		if took := time.Since(from); took > 10*time.Second {
			t.Errorf("deliveries to another receiver took %v", took)
		}
	}, takes(100, 3))
}
