package storage_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func keeps(completed, failed int) func(*node.Config) {
	return func(c *node.Config) { c.CompletedTTLSeconds, c.FailedTTLSeconds = completed, failed }
}

func restartWith(s *fixture.Stage, edit ...func(*node.Config)) {
	s.Node.Stop()
	for _, e := range edit {
		s.Node.Configure(e)
	}
	s.Node.Start()
}

// wantKept checks which of the named jobs exist after a wait.
func wantKept(s *fixture.Stage, wait time.Duration, ids map[string]string, want string) {
	s.T.Helper()
	<-time.After(wait)
	kept := slices.DeleteFunc(slices.Sorted(maps.Keys(ids)), func(name string) bool {
		_, err := s.Node.Client().Get(s.T.Context(), ids[name])
		return err != nil
	})
	if got := strings.Join(kept, " "); got != want {
		s.T.Errorf("the node has %q, want %q", got, want)
	}
}

func submitWithReply(s *fixture.Stage, status int) string {
	s.Receiver.Reply(nodetest.Status(status))
	return s.Settled(s.Submit()).JobID
}

func redeliver(s *fixture.Stage, id string) {
	s.T.Helper()
	if err := s.Node.Client().RedriveWebhook(s.T.Context(), id); err != nil {
		s.T.Fatal(err)
	}
	s.Settled(id)
}

func TestUndeliveredResultIsKeptFromItsLastAttempt(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		ids := map[string]string{"failed": submitWithReply(s, 500), "delivered": submitWithReply(s, 200), "rejected": submitWithReply(s, 401)}
		restartWith(s)
		wantKept(s, 8*time.Minute, ids, "failed rejected")
		redeliver(s, ids["rejected"])
		wantKept(s, 590*time.Second, ids, "rejected")
		wantKept(s, 20*time.Second, ids, "")
	}, keeps(5, 600))
}

func TestRejectedWebhookNeverShortensTheRetention(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		wantKept(s, 50*time.Second, map[string]string{"rejected": submitWithReply(s, 401)}, "rejected")
	}, keeps(60, 5))
}

func TestUndeliveredResultKeepsItsRetentionInAHandoff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Receiver.Reply(nodetest.Status(401))
		id := r.Settled(r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))).JobID
		r.Nodes[0].Stop()
		r.Node = r.Nodes[1]
		<-time.After(time.Minute)
		fixture.WantStory(t, r.Get(id), "completed 200: 200; rejected after 1")
	}, keeps(10, 600))
}

func TestPendingWebhookOutlastsEveryRetention(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(429).With("Retry-After", "3000"))
		id := s.Submit()
		s.Ended(id)
		s.Node.KeepsWork = true
		restartWith(s, func(c *node.Config) { c.DBMaxBytes = 1 })
		<-time.After(70 * time.Minute)
		if got := s.Get(id).Webhook.State; got != job.WebhookPending {
			t.Errorf("the webhook is %s", got)
		}
	}, keeps(5, 5))
}

func TestLoweredRetentionAppliesOnlyToAFullStore(t *testing.T) {
	const day = 86400
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		ids := map[string]string{
			"delivered": submitWithReply(s, 200), "rejected": submitWithReply(s, 401), "retried": submitWithReply(s, 401),
			"failed": submitCancelled(s),
		}
		restartWith(s, keeps(1, 1))
		wantKept(s, time.Minute, ids, "delivered failed rejected retried")

		s.Node.Stop()
		<-time.After(3 * time.Hour)
		defaults := node.DefaultConfig()
		s.Node.Configure(keeps(defaults.CompletedTTLSeconds, defaults.FailedTTLSeconds))
		s.Node.Start()
		redeliver(s, ids["retried"])
		restartWith(s, func(c *node.Config) { c.DBMaxBytes = 1 })
		wantKept(s, time.Minute, ids, "delivered failed rejected retried")

		restartWith(s, keeps(60, defaults.FailedTTLSeconds))
		wantKept(s, time.Minute, ids, "failed rejected retried")
		restartWith(s, keeps(60, 300))
		wantKept(s, time.Minute, ids, "retried")
		wantKept(s, 3*time.Minute, ids, "")
	}, keeps(day, day))
}

func submitCancelled(s *fixture.Stage) string {
	id := s.Submit(fixture.NoWebhook, fixture.DelayedBy(time.Hour))
	if _, err := s.Node.Client().Cancel(s.T.Context(), id); err != nil {
		s.T.Fatal(err)
	}
	return id
}
