package jobs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// observe follows a job to its end with Client.Observe.
func observe(s *fixture.Stage, id string) {
	s.T.Helper()
	last := ""
	for e, err := range s.Node.Client().Observe(s.T.Context(), id, "") {
		if err != nil {
			s.T.Fatalf("observe: %v", err)
		}
		last = e.Name
	}
	if last != "completed" {
		s.T.Errorf("the last event is %q", last)
	}
}

func TestObservingKeepsTheWebhookAtAnyNode(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		for _, entry := range r.Nodes {
			r.Node = entry
			observed := r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Minute))
			observe(r.Stage, observed)
			fixture.WantStory(t, r.Settled(observed), "completed 200: 200; delivered after 1")
			watched := r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Minute))
			watch(r.Stage, watched)
			if got := r.Settled(watched).Webhook.State; got != job.WebhookSkipped {
				t.Errorf("after Watch, the webhook is %s", got)
			}
			if _, h, _ := r.Send(http.MethodGet, "/jobs/"+observed+"/stream?observe=true", nil, nil); h.Get("X-Aqueduct-Observe") != "true" {
				t.Errorf("the response has the headers %v", h)
			}
		}
	})
}

func TestAdminTokenOnlyObservesAtAnyNode(t *testing.T) {
	const admin = "token-of-the-operator"
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Nodes[0].Client().Token, r.Nodes[1].Client().Token = fixture.APIToken, fixture.APIToken
		tenant := r.TenantOf(r.Nodes[0])
		for _, entry := range r.Nodes {
			r.Node = entry
			for token, want := range map[string]job.WebhookState{admin: job.WebhookDelivered, fixture.APIToken: job.WebhookSkipped} {
				id := r.Submit(fixture.User(tenant), fixture.DelayedBy(time.Minute))
				r.Send(http.MethodGet, "/jobs/"+id+"/stream", nil, map[string]string{"X-Aqueduct-Token": token})
				if got := r.Settled(id).Webhook.State; got != want {
					t.Errorf("after a stream with %s at %s, the webhook is %s", token, entry.Name, got)
				}
			}
		}
	}, fixture.RequiresToken, func(c *node.Config) { c.Auth.AdminTokens = []string{admin} })
}

func TestStalledObserverDoesNotDelayTheWebhook(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text(strings.Repeat("x", 1<<20)).Late(time.Second)) // larger than the connection's buffer
		id := s.Submit()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.Node.URL()+"/jobs/"+id+"/stream?observe=true", nil)
		resp, err := s.Transport("observer.test").RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		time.Sleep(1500 * time.Millisecond)
		if got := s.Get(id).Webhook.State; got != job.WebhookDelivered {
			t.Errorf("the webhook is %s", got)
		}
	})
}

func TestObserveMustBeABoolean(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		status, _, body := s.Send(http.MethodGet, "/jobs/"+s.Submit()+"/stream?observe=yes", nil, nil)
		if status != http.StatusBadRequest || !strings.Contains(body, "observe must be true or false") {
			t.Errorf("got %d %s", status, body)
		}
	})
}

func TestObservingFromAnotherRegionKeepsTheWebhook(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		receiver := g.Fleet.Receiver("observed-hooks.test")
		for query, want := range map[string]int{"?observe=true": 1, "?observe=false": 0} {
			body := g.Job("POST", query, map[string]any{"delay_ms": 5000, "webhook_url": receiver.URL("/hook")})
			id := fixture.FirstJobID.FindString(g.Send("POST", "ams", "/jobs", body).Body)
			g.Want(g.Send("GET", "ord", "/jobs/"+id+"/stream"+query, ""), 200, "ams", "event: completed")
			time.Sleep(time.Minute)
			if got := len(receiver.Of(id)); got != want {
				t.Errorf("%s: %d webhooks, want %d", query, got, want)
			}
		}
	})
}
