package jobs_test

import (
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

func webhookHeader(name, value string) func(*client.Submission) {
	return func(sub *client.Submission) { sub.WebhookHeaders = map[string]string{name: value} }
}

func TestWebhookHeadersReachOnlyTheReceiver(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		acceptOnly(s.Receiver.Server, "hook-secret")
		id := s.Submit(webhookHeader("Authorization", "hook-secret"), fixture.DelayedBy(time.Minute))
		crashUnlessSQLite(s)
		if j := s.Settled(id); j.Webhook.State != job.WebhookDelivered || j.WebhookHeaders["Authorization"] != job.Redacted {
			t.Errorf("the job is %+v", j)
		}
		_, _, list := s.Send("GET", "/jobs", nil, nil)
		if others := list + strings.Join(s.Node.Log(), "") + s.Target.Requests()[0].Header.Get("Authorization"); strings.Contains(others, "hook-secret") {
			t.Errorf("the secret is in %s", others)
		}
	})
}

func TestInvalidWebhookHeadersAreRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		bad := []client.Submission{
			s.Submission(webhookHeader("A", "b"), func(sub *client.Submission) { sub.WebhookURL = "" }),
			s.Submission(webhookHeader("A", "line\nbreak")),
		}
		for _, name := range []string{"webhook-signature", "Webhook-Id", "X-L8-Signature", "X-Aquifer-Delivery-Id", "Content-Type", "Connection", "a b"} {
			bad = append(bad, s.Submission(webhookHeader(name, "x")))
		}
		for _, sub := range bad {
			if _, err := s.Node.Client().Submit(t.Context(), sub); !fault.Is(err, fault.Invalid) || !strings.Contains(err.Error(), "webhook_headers") {
				t.Errorf("%v: %v", sub.WebhookHeaders, err)
			}
		}
	})
}

func TestWebhookHeadersAreForwardedHandedOffAndReplaced(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		acceptOnly(r.Receiver.Server, "fresh")
		r.Node = r.Nodes[1]
		r.Target.Reply(nodetest.Status(http.StatusNotFound).With("Content-Type", "text/plain"))
		if got := call(r.Stage, fixture.User(tenant), webhookHeader("Authorization", "fresh")); got.Status != http.StatusNotFound {
			t.Errorf("/proxy responded with %d %s, want the target's 404", got.Status, got.Body)
		}
		stale := r.Settled(r.Submit(fixture.User(tenant), webhookHeader("Authorization", "stale")))
		again, err := r.Node.Client().RedriveWith(t.Context(), stale.JobID, client.HeaderChanges{WebhookHeaders: map[string]string{"Authorization": "fresh"}})
		if err != nil || stale.Webhook.State != job.WebhookRejected {
			t.Fatalf("the webhook is %s, and the redrive: %v", stale.Webhook.State, err)
		}
		handedOff := r.Submit(fixture.User(tenant), webhookHeader("Authorization", "fresh"), fixture.DelayedBy(time.Minute))
		r.Nodes[0].Stop()
		for _, id := range []string{again.JobID, handedOff} {
			fixture.WantStory(t, r.Settled(id), "failed 404: 404; delivered after 1")
		}
	})
}

func TestHeadersReachAnotherRegion(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		hooked := g.Job("POST", fixture.KeyForAMS, map[string]any{"webhook_headers": map[string]string{"X-Hook": "first"}})
		g.Want(g.Send("POST", "ord", "/proxy", hooked), 200, "ams", "ams")
		id := fixture.FirstJobID.FindString(g.Send("GET", "ams", "/jobs", "").Body)
		again := g.Send("POST", "iad", "/jobs/"+id+"/redrive", `{"headers": {"X-Try": "second"}}`)
		g.Want(again, 201, "ams", "redrive_of")
		got := g.Send("GET", "ams", "/jobs/"+fixture.FirstJobID.FindString(again.Body), "")
		g.Want(got, 200, "", `"X-Hook":"first"`)
		g.Want(got, 200, "", `"X-Try":"second"`)
	})
}
