package outage_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }

// A fault takes a server down, and returns the function that brings it back.
type fault func(*nodetest.Server) (end func())

func refuse(s *nodetest.Server) func() {
	s.Stop()
	return s.Start
}

func replyWith(reply nodetest.Reply) fault {
	return func(s *nodetest.Server) func() {
		s.Reply(reply)
		return func() { s.Reply(nodetest.Status(200)) }
	}
}

func badGateway(s *nodetest.Server) func() { return replyWith(nodetest.Status(502))(s) }

func eachCommonFault(t *testing.T, test func(*testing.T, fault)) {
	t.Helper()
	t.Run("refused", func(t *testing.T) { test(t, refuse) })
	t.Run("502", func(t *testing.T) { test(t, badGateway) })
}

func withoutHold(c *node.Config) {
	c.Targets.Default.NoDefaultHold, c.Webhooks.Default.NoDefaultHold = true, true
}

func keepForADay(c *node.Config) { c.CompletedTTLSeconds = 86400 }

// play runs a scene whose target and receiver have worked.
func play(t *testing.T, scene func(*testing.T, *fixture.Stage), edit ...func(*node.Config)) {
	t.Helper()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Settled(s.Submit())
		scene(t, s)
	}, append([]func(*node.Config){fixture.Takes(50, 10), keepForADay}, edit...)...)
}

func submit(s *fixture.Stage, jobs, users int) (ids []string) {
	for i := range jobs {
		ids = append(ids, s.Submit(fixture.User(fmt.Sprint("user-", i%users))))
	}
	return ids
}

func retries(n int) func(*client.Submission) {
	return func(sub *client.Submission) { sub.MaxRetries, sub.WebhookMaxRetries = &n, &n }
}

func wantDelivered(t *testing.T, s *fixture.Stage, ids []string) {
	t.Helper()
	for _, id := range ids {
		if j := s.Settled(id); j.Status != "completed" || j.Webhook.State != "delivered" {
			t.Fatalf("a job went %q", fixture.Story(j))
		}
	}
}

func requestsSince(server *nodetest.Server, since time.Time) []nodetest.Request {
	return slices.DeleteFunc(server.Requests(), func(r nodetest.Request) bool { return r.At.Before(since) })
}

// mostSends returns how often the server has got one job or one webhook.
func mostSends(server *nodetest.Server) (most int) {
	sends := make(map[string]int)
	for _, r := range server.Requests() {
		id := r.Header.Get("X-Aqueduct-Job-Id") + r.Header.Get("X-Aqueduct-Delivery-Id")
		sends[id]++
		most = max(most, sends[id])
	}
	return most
}

func within(t *testing.T, limit time.Duration, what string, do func()) {
	t.Helper()
	began := time.Now()
	do()
	if took := time.Since(began); took > limit {
		t.Errorf("%s took %v, want at most %v", what, took, limit)
	}
}
