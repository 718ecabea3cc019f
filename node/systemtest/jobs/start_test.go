package jobs_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// A node whose port is in use fails to start without touching its store. The attempt that the last crash interrupted is still open
// there.
func TestStartOnAPortInUse(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang(), nodetest.Text("done"))
		id := s.Submit()
		s.Until(time.Minute, "called", func() bool { return s.Target.Open() == 1 })
		s.Node.Kill(nodetest.ProcessDeath)
		other, err := s.Node.Machine.Process().Listen(t.Context(), "tcp", ":80")
		if err != nil {
			t.Fatal(err)
		}
		s.Node.Disk.Tap(func() { t.Error("the store was touched") })
		for range 3 {
			if err := s.Node.TryStart(); !errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("start: %v", err)
			}
		}
		s.Node.Disk.Tap(nil)
		_ = other.Close()
		s.Node.Start()
		fixture.WantStory(t, s.Settled(id), "completed 200: crashed_worker 200; delivered after 1")
	})
}

// A node that cannot open its store releases its port.
func TestStartWithoutItsStore(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Stop()
		held, err := s.Node.Disk.FS().Lock("/data/aquifer.db/LOCK")
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := s.Node.TryStart(); err == nil || errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("start: %v", err)
			}
		}
		if err := held.Close(); err != nil {
			t.Fatal(err)
		}
		s.Node.Start()
		fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
	})
}

// After a restart, queued jobs are paced by the new configuration.
func TestRestartWithAnotherPace(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for range 100 {
			s.Submit()
		}
		<-time.After(10 * time.Second)
		if n := len(s.Target.Requests()); n < 10 || n > 12 {
			t.Errorf("%d calls in ten seconds", n)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Configure(fixture.Takes(20, 4))
		start, before := time.Now(), len(s.Target.Requests())
		s.Node.Start()
		s.Node.WaitIdle()
		calls := s.Target.Requests()
		if took := calls[len(calls)-1].At.Sub(start); took > time.Duration(len(calls)-before)*time.Second/20 {
			t.Errorf("the other %d calls took %v", len(calls)-before, took)
		}
	}, fixture.Takes(1, 1))
}

// Bodies and secrets appear neither in the log, whatever fails, nor in a job's API view.
func TestSecretsAreNotLoggedOrShown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const secret = "hunter2"
		s.Target.Reply(nodetest.Status(500).Body(secret).With("Set-Cookie", secret), nodetest.Reset(), nodetest.Raw("garbage "+secret), nodetest.Hang())
		s.Receiver.Reply(nodetest.Status(410).Body(secret))
		id := s.Submit(fixture.Timeout(time.Second), retries(3), func(sub *client.Submission) {
			sub.Headers = map[string]string{"Authorization": secret, "X-Api-Key": secret, "Cookie": secret, "X-My-Token": secret, "X-Plain": "shown"}
			sub.Body = []byte(secret)
		})
		j := s.Settled(id)
		if j.Headers["X-Plain"] != "shown" || len(j.Headers) != 5 {
			t.Errorf("headers are shown as %v", j.Headers)
		}
		for name, value := range j.Headers {
			if strings.Contains(value, secret) {
				t.Errorf("%s is shown as %s", name, value)
			}
		}
		lines := s.Node.Log()
		if len(lines) < 3 {
			t.Fatalf("the log has %d lines", len(lines))
		}
		for _, line := range lines {
			if strings.Contains(line, secret) {
				t.Errorf("logged: %s", line)
			}
		}
	}, fixture.Takes(10, 1), func(c *node.Config) { c.LogLevel = "debug" })
}
