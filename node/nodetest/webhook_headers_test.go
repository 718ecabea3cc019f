package nodetest_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func webhookHeader(name, value string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.WebhookHeaders = map[string]string{name: value} }
}

func TestWebhookHeadersReachOnlyTheReceiver(t *testing.T) {
	onBothStores(t, func(t *testing.T, s *stage) {
		acceptOnly(s.receiver.Server, "hook-secret")
		id := s.submit(webhookHeader("Authorization", "hook-secret"), delayedBy(time.Minute))
		s.crashUnlessSQLite()
		if j := s.settled(id); j.Webhook.State != job.WebhookDelivered || j.WebhookHeaders["Authorization"] != job.Redacted {
			t.Errorf("the job is %+v", j)
		}
		_, _, list := s.send("GET", "/jobs", nil, nil)
		if others := list + strings.Join(s.node.Log(), "") + s.target.Requests()[0].Header.Get("Authorization"); strings.Contains(others, "hook-secret") {
			t.Errorf("the secret is in %s", others)
		}
	})
}

func TestInvalidWebhookHeadersAreRejected(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		bad := []client.Submission{
			s.submission(webhookHeader("A", "b"), func(sub *client.Submission) { sub.WebhookURL = "" }),
			s.submission(webhookHeader("A", "line\nbreak")),
		}
		for _, name := range []string{"webhook-signature", "Webhook-Id", "X-L8-Signature", "X-Aquifer-Delivery-Id", "Content-Type", "Connection", "a b"} {
			bad = append(bad, s.submission(webhookHeader(name, "x")))
		}
		for _, sub := range bad {
			if _, err := s.node.Client().Submit(t.Context(), sub); !fault.Is(err, fault.Invalid) || !strings.Contains(err.Error(), "webhook_headers") {
				t.Errorf("%v: %v", sub.WebhookHeaders, err)
			}
		}
	})
}

func TestWebhookHeadersAreForwardedHandedOffAndReplaced(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		acceptOnly(r.receiver.Server, "fresh")
		r.node = r.nodes[1]
		r.target.Reply(nodetest.Status(http.StatusNotFound).With("Content-Type", "text/plain"))
		if got := r.call(user(tenant), webhookHeader("Authorization", "fresh")); got.status != http.StatusNotFound {
			t.Errorf("/proxy responded with %d %s, want the target's 404", got.status, got.body)
		}
		stale := r.settled(r.submit(user(tenant), webhookHeader("Authorization", "stale")))
		again, err := r.node.Client().RedriveWith(t.Context(), stale.JobID, client.HeaderChanges{WebhookHeaders: map[string]string{"Authorization": "fresh"}})
		if err != nil || stale.Webhook.State != job.WebhookRejected {
			t.Fatalf("the webhook is %s, and the redrive: %v", stale.Webhook.State, err)
		}
		handedOff := r.submit(user(tenant), webhookHeader("Authorization", "fresh"), delayedBy(time.Minute))
		r.nodes[0].Stop()
		for _, id := range []string{again.JobID, handedOff} {
			wantStory(t, r.settled(id), "completed 404: 404; delivered after 1")
		}
	})
}

func TestOlderNodeGetsNoHeadersThatItWouldDrop(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		r.node = r.nodes[1]
		id := r.settled(r.submit(user(tenant))).JobID
		r.nodes[0].Kill(nodetest.ProcessDeath)
		older := r.Add(nodetest.NewServer(r.nodes[0].Machine, "80"))
		older.Answer(func(q nodetest.Request) nodetest.Reply {
			if q.Method == http.MethodPost && !strings.HasPrefix(q.Path, "/internal/") {
				t.Errorf("the older node got POST %s", q.Path)
			}
			return nodetest.Status(http.StatusNotFound).With("Content-Type", "text/plain; charset=utf-8")
		})
		c, sub := r.node.Client(), r.submission(user(tenant), webhookHeader("Authorization", "x"))
		_, submitErr := c.Submit(t.Context(), sub)
		_, redriveErr := c.RedriveWith(t.Context(), id, client.HeaderChanges{Headers: sub.WebhookHeaders})
		for _, err := range []error{submitErr, redriveErr} {
			if !fault.Is(err, fault.Unavailable) || !strings.Contains(err.Error(), "older release") {
				t.Errorf("got %v", err)
			}
		}
		if got := r.callWith(callOf(sub)); got.status != http.StatusServiceUnavailable {
			t.Errorf("/proxy responded with %d %s", got.status, got.body)
		}
	})
}

func TestHeadersReachAnotherRegion(t *testing.T) {
	inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord")
		hooked := g.job("POST", keyForAMS, map[string]any{"webhook_headers": map[string]string{"X-Hook": "first"}})
		g.want(g.send("POST", "ord", "/proxy", hooked), 200, "ams", "ams")
		id := firstJobID.FindString(g.send("GET", "ams", "/jobs", "").body)
		again := g.send("POST", "iad", "/jobs/"+id+"/redrive", `{"headers": {"X-Try": "second"}}`)
		g.want(again, 201, "ams", "redrive_of")
		got := g.send("GET", "ams", "/jobs/"+firstJobID.FindString(again.body), "")
		g.want(got, 200, "", `"X-Hook":"first"`)
		g.want(got, 200, "", `"X-Try":"second"`)
	})
}
