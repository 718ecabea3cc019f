package jobs_test

import (
	"iter"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const freshTokenBody = `{"webhook_headers":{"Authorization":"fresh"}}`

func freshToken() map[string]string { return map[string]string{"Authorization": "fresh"} }

func inMaintenance() nodetest.Reply { return nodetest.Status(503).With("Retry-After", "600") }

func wantChanged(t *testing.T, ids iter.Seq2[string, error], want int) {
	t.Helper()
	if got, err := untilFailure(ids); err != nil || len(got) != want {
		t.Fatalf("changed %d, want %d: %v", len(got), want, err)
	}
}

func TestDroppedWebhooksStayFailedUntilRedelivered(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{"in flight": nodetest.Hang(), "in backoff": nodetest.Status(404)} {
		t.Run(name, func(t *testing.T) {
			fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
				const n = 210 // more than a page
				s.Receiver.Reply(reply)
				for range n {
					s.Submit(fixture.User("ada"))
				}
				waiting := s.Submit(fixture.User("ada"), fixture.DelayedBy(time.Hour))
				<-time.After(3 * time.Second)
				c, start := s.Node.Client(), time.Now()
				wantChanged(t, c.CancelMatching(t.Context(), client.Query{UserID: "ada", Webhook: job.WebhookPending}), n)
				took, sent := time.Since(start), len(s.Receiver.Requests())
				<-time.After(time.Minute)
				if _, stats := s.Ask("GET", "/stats", ""); took > time.Second || !strings.Contains(stats, `"pending_webhooks":0`) {
					t.Errorf("dropping took %s, and left %s", took, stats)
				}
				crashUnlessSQLite(s)
				<-time.After(time.Minute)
				if more := len(s.Receiver.Requests()) - sent; more > 0 || s.Get(waiting).Status != job.Queued {
					t.Errorf("%d more deliveries, and the delayed job is %s", more, s.Get(waiting).Status)
				}

				s.Receiver.Reply(nodetest.Status(204))
				wantChanged(t, c.RedriveWebhooks(t.Context(), client.Query{Webhook: job.WebhookFailed}, nil), n)
				<-time.After(5 * time.Minute)
				if got := len(s.Receiver.Requests()) - sent; got != n || s.Calls() != n {
					t.Errorf("%d redeliveries and %d runs, want %d of each", got, s.Calls(), n)
				}
				s.Settled(waiting)
			}, fixture.Takes(1000, 2))
		})
	}
}

func TestCancellationCountsItsWebhooks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(inMaintenance(), nodetest.Status(204))
		result := s.Ended(s.Submit()).JobID
		cancelled := s.Submit(fixture.DelayedBy(time.Hour))
		s.Submit(fixture.DelayedBy(time.Hour), fixture.NoWebhook)
		<-time.After(time.Second)
		c, queued := s.Node.Client(), 0
		count := func(n int) { queued += n }
		wantChanged(t, c.CancelMatchingFunc(t.Context(), client.Query{All: true}, count), 2)
		wantChanged(t, c.CancelMatchingFunc(t.Context(), client.Query{Webhook: job.WebhookPending, Reason: "cancelled"}, count), 1)
		if err := c.CancelWebhook(t.Context(), cancelled); err != nil || queued != 1 {
			t.Errorf("%d webhooks were queued, and a second drop returned %v", queued, err)
		}
		fixture.WantStory(t, s.Settled(result), "completed 200: 200; delivered after 2")
		if err := c.CancelWebhook(t.Context(), result); !fault.Is(err, fault.Conflict) {
			t.Errorf("dropping a delivered webhook: %v", err)
		}
	})
}

func TestRedriveEndsAWebhooksBackoff(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(404))
		id := s.Submit(webhookHeader("Authorization", "stale"))
		s.Until(time.Hour, "a long backoff", func() bool { return s.Get(id).Webhook.Attempts == 8 })
		acceptOnly(s.Receiver.Server, "fresh")
		if err := s.Node.Client().RedriveWebhookWith(t.Context(), id, freshToken()); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		fixture.WantStory(t, s.Get(id), "completed 200: 200; delivered after 9")
	})
}

func TestNewHeadersReachQueuedWebhooksAndWaitForOneInFlight(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(204).Late(5 * time.Second))
		s.Ended(s.Submit(webhookHeader("Authorization", "stale")))
		queued := s.Submit(webhookHeader("Authorization", "stale"))
		<-time.After(time.Second)
		acceptOnly(s.Receiver.Server, "fresh")
		q := client.Query{Webhook: job.WebhookPending, Receiver: "receiver.test"}
		if ids, err := untilFailure(s.Node.Client().RedriveWebhooks(t.Context(), q, freshToken())); len(ids) != 1 || !fault.Is(err, fault.Unavailable) {
			t.Errorf("got %v, %v", ids, err)
		}
		fixture.WantStory(t, s.Settled(queued), "completed 200: 200; delivered after 1")
	}, fixture.Takes(100, 1))
}

func TestNewHeadersReachOneReceiverThroughAPeer(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Node = r.Nodes[1]
		other := r.Fleet.Receiver("other.test")
		acceptOnly(r.Receiver.Server, "fresh")
		acceptOnly(other.Server, "fresh")
		id := r.Settled(r.Submit(fixture.User(tenant), webhookHeader("Authorization", "stale"))).JobID
		r.Settled(r.Submit(fixture.User(tenant), func(sub *client.Submission) { sub.WebhookURL = other.URL("/") }))
		wantChanged(t, r.Node.Client().RedriveWebhooks(t.Context(), client.Query{Webhook: job.WebhookRejected, Receiver: "Receiver.test"}, freshToken()), 1)
		fixture.WantStory(t, r.Settled(id), "completed 200: 200; delivered after 1")
		if len(other.Requests()) != 1 || r.Calls() != 2 {
			t.Errorf("the other receiver got %d requests, and the target %d", len(other.Requests()), r.Calls())
		}
	})
}

func TestFilterDropsAWebhookPastAFinishedCopyOfItsJob(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Receiver.Reply(nodetest.Status(400), inMaintenance())
		id := r.Settled(r.Submit(fixture.User(tenant))).JobID
		r.Nodes[0].Stop()
		r.Nodes[0].Start()
		<-time.After(time.Minute)
		r.Node = r.Nodes[1]
		if err := r.Node.Client().RedriveWebhook(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		wantChanged(t, r.Nodes[0].Client().CancelMatching(t.Context(), client.Query{Webhook: job.WebhookPending, All: true}), 1)
		if w := r.Get(id).Webhook; w.State != job.WebhookFailed || w.LastError != job.Cancelled {
			t.Errorf("the webhook is %+v", w)
		}
	})
}

func TestUserTokenChangesOnlyItsOwnWebhooks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(inMaintenance())
		id := fixture.FirstJobID.FindString(s.As("ada", "POST", "/jobs", fixture.CallOf(s.Submission(fixture.User("ada")))).Want(t, 201, "").Body)
		<-time.After(time.Second)
		const drop, redeliver = "/jobs/cancel?webhook=pending&all=true", "/webhooks/redrive?webhook=failed&receiver=receiver.test"
		s.As("bob", "POST", drop, "").Want(t, 200, `{"cancelled":[]}`)
		s.As("ada", "POST", drop, "").Want(t, 200, id)
		acceptOnly(s.Receiver.Server, "fresh")
		s.As("bob", "POST", redeliver, freshTokenBody).Want(t, 200, `{"queued":[]}`)
		s.As("ada", "POST", redeliver, freshTokenBody).Want(t, 200, id)
		<-time.After(11 * time.Minute)
		s.As("ada", "GET", "/jobs/"+id, "").Want(t, 200, `"state":"delivered"`)
	}, fixture.WithUserTokens)
}

func TestInvalidWebhookFiltersAreRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, c := range [][3]string{
			{"/webhooks/redrive", "", "webhook must be"},
			{"/webhooks/redrive?webhook=none", "", "webhook must be"},
			{"/webhooks/redrive?webhook=failed", freshTokenBody, "receiver must be one host"},
			{"/webhooks/redrive?webhook=failed&receiver=*", freshTokenBody, "receiver must be one host"},
			{"/webhooks/redrive?webhook=failed&receiver=http://a/hook", "", "receiver selects a whole host"},
			{"/webhooks/redrive?webhook=failed&receiver=a", `{"headers":{"A":"b"}}`, "headers must be absent"},
			{"/jobs/cancel?webhook=pending&receiver=*", "", "every pending webhook"},
			{"/jobs/cancel?webhook=pending&all=true&status=queued", "", "only finished jobs"},
		} {
			if status, body := s.Ask("POST", c[0], c[1]); status != http.StatusBadRequest || !strings.Contains(body, c[2]) {
				t.Errorf("%s: %d %s", c[0], status, body)
			}
		}
	})
}
