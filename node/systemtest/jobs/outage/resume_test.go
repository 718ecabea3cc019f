package outage_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func maintenance(s *nodetest.Server) func() {
	return replyWith(nodetest.Status(503).With("Retry-After", "3600"))(s)
}

func TestResumeEndsTheWaitThatAHostHasAskedFor(t *testing.T) {
	fixture.OnBothStores(t, func(t *testing.T, s *fixture.Stage) {
		delayed := s.Submit(fixture.DelayedBy(time.Hour))
		for _, server := range []*nodetest.Server{s.Target, s.Receiver.Server} {
			end := maintenance(server)
			ids := submit(s, 10, 5)
			time.Sleep(time.Minute)
			end()
			s.Override(http.MethodPost, "/targets/"+server.Address+"/resume", "")
			within(t, 15*time.Second, server.Address, func() { wantDelivered(t, s, ids) })
		}
		fixture.WantStory(t, s.Get(delayed), "queued; none")
		s.Settled(delayed)
	})
}

func TestResumeEndsTheWaitOfARoute(t *testing.T) {
	for _, to := range []string{`url: "http://target.test"`, `urls: ["http://target.test"]`} {
		fixture.PlayFile(t, `routes: {api: {`+to+`}}`, func(t *testing.T, s *fixture.Stage) {
			end := maintenance(s.Target)
			id := s.StartVia("Prefer", "respond-async").ID()
			time.Sleep(time.Minute)
			end()
			s.Override(http.MethodPost, "/targets/api/resume", "")
			within(t, 5*time.Second, to, func() { fixture.WantStory(t, s.Ended(id), "completed 200: 503 200; none") })
		})
	}
}

func TestResumeTriesAHostThatIsDown(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		end := badGateway(s.Target)
		ids := submit(s, 3, 1)
		time.Sleep(40 * time.Minute)
		end()
		s.Override(http.MethodPost, "/targets/target.test/resume", "")
		within(t, 5*time.Second, "the jobs", func() { wantDelivered(t, s, ids) })
	})
}

func TestHeldWebhooksCanBeDroppedAndRedriven(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		end := badGateway(s.Receiver.Server)
		ids := submit(s, 3, 1)
		time.Sleep(55 * time.Minute)
		end()
		s.Override(http.MethodPost, "/jobs/"+ids[0]+"/webhook/cancel", "")
		s.Ask(http.MethodPost, "/jobs/"+ids[1]+"/webhook/redrive", "")
		within(t, 5*time.Second, "the redelivery", func() { wantDelivered(t, s, ids[1:2]) })
		wantDelivered(t, s, ids[2:])
		if state := s.Get(ids[0]).Webhook.State; state != "failed" {
			t.Errorf("the dropped webhook is %s", state)
		}
	})
}
