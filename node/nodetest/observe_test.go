package nodetest_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// observe follows a job to its end with Client.Observe.
func (s *stage) observe(id string) {
	s.t.Helper()
	last := ""
	for e, err := range s.node.Client().Observe(s.t.Context(), id, "") {
		if err != nil {
			s.t.Fatalf("observe: %v", err)
		}
		last = e.Name
	}
	if last != "completed" {
		s.t.Errorf("the last event is %q", last)
	}
}

func TestObservingKeepsTheWebhookAtAnyNode(t *testing.T) {
	pair(t, func(t *testing.T, r *testCluster, tenant string) {
		for _, entry := range r.nodes {
			r.node = entry
			observed := r.submit(user(tenant), delayedBy(time.Minute))
			r.observe(observed)
			wantStory(t, r.settled(observed), "completed 200: 200; delivered after 1")
			watched := r.submit(user(tenant), delayedBy(time.Minute))
			r.stage.watch(watched)
			if got := r.settled(watched).Webhook.State; got != job.WebhookSkipped {
				t.Errorf("after Watch, the webhook is %s", got)
			}
			if _, h, _ := r.send(http.MethodGet, "/jobs/"+observed+"/stream?observe=true", nil, nil); h.Get("X-Aqueduct-Observe") != "true" {
				t.Errorf("the response has the headers %v", h)
			}
		}
	})
}

func TestStalledObserverDoesNotDelayTheWebhook(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text(strings.Repeat("x", 1<<20)).Late(time.Second)) // larger than the connection's buffer
		id := s.submit()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.node.URL()+"/jobs/"+id+"/stream?observe=true", nil)
		resp, err := s.Transport("observer.test").RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		time.Sleep(1500 * time.Millisecond)
		if got := s.get(id).Webhook.State; got != job.WebhookDelivered {
			t.Errorf("the webhook is %s", got)
		}
	})
}

func TestObserveMustBeABoolean(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		status, _, body := s.send(http.MethodGet, "/jobs/"+s.submit()+"/stream?observe=yes", nil, nil)
		if status != http.StatusBadRequest || !strings.Contains(body, "observe must be true or false") {
			t.Errorf("got %d %s", status, body)
		}
	})
}

func TestObservingFromAnotherRegionKeepsTheWebhook(t *testing.T) {
	inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
		receiver := g.fleet.Receiver("observed-hooks.test")
		for query, want := range map[string]int{"?observe=true": 1, "?observe=false": 0} {
			body := g.job("POST", query, map[string]any{"delay_ms": 5000, "webhook_url": receiver.URL("/hook")})
			id := firstJobID.FindString(g.send("POST", "ams", "/jobs", body).body)
			g.want(g.send("GET", "ord", "/jobs/"+id+"/stream"+query, ""), 200, "ams", "event: completed")
			time.Sleep(time.Minute)
			if got := len(receiver.Of(id)); got != want {
				t.Errorf("%s: %d webhooks, want %d", query, got, want)
			}
		}
	})
}
