package jobs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestJobWithoutAWebhookKeepsItsResultUntilItExpires(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		sub := s.Submission(fixture.NoWebhook)
		first, err := s.Node.Client().Submit(t.Context(), sub)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, stream := s.Send(http.MethodGet, "/jobs/"+first.JobID+"/stream", nil, nil); !strings.Contains(stream, `"body":"done"`) {
			t.Errorf("the stream is %s", stream)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		fixture.WantStory(t, s.Get(first.JobID), "completed 200: 200; none")
		if err := s.Node.Client().RedriveWebhook(t.Context(), first.JobID); !fault.Is(err, fault.Conflict) || !strings.Contains(err.Error(), "no webhook_url") {
			t.Errorf("redriving the webhook: %v", err)
		}

		s.Node.Stop()
		<-time.After(72 * time.Hour)
		s.Node.Start()
		if _, err := s.Node.Client().Get(t.Context(), first.JobID); !fault.Is(err, fault.NotFound) {
			t.Errorf("after its lifetime: %v", err)
		}
		if again, err := s.Node.Client().Submit(t.Context(), sub); err != nil || again.Duplicate {
			t.Errorf("the key is not free again: %+v, %v", again, err)
		}
	})
}

func TestProxyWithoutAWebhook(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done"))
		if r := call(s, fixture.NoWebhook); r.Status != http.StatusOK || r.Body != "done" {
			t.Errorf("got %+v", r)
		}
		fixture.WantStory(t, s.Get(onlyJob(s).JobID), "completed 200: 200; none")
	})
}

func TestWebhookMaxRetries(t *testing.T) {
	for name, c := range map[string]struct {
		field, header string
		want          string
	}{
		"none":            {`"webhook_max_retries":0`, "", "failed after 1"},
		"field":           {`"webhook_max_retries":2`, "", "failed after 3"},
		"the header wins": {`"webhook_max_retries":2`, "1", "failed after 2"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Receiver.Reply(nodetest.Status(500))
				s.Send(http.MethodPost, "/jobs", strings.NewReader(fixture.CallOf(s.Submission(), c.field)), map[string]string{"X-Aqueduct-Webhook-Max-Retries": c.header})
				fixture.WantStory(t, s.Settled(onlyJob(s).JobID), "completed 200: 200; "+c.want)
			})
		})
	}
}

func TestUnlimitedWebhookRetriesEndAfterADay(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Receiver.Reply(nodetest.Status(503).With("Retry-After", "3500"))
		s.Submit(func(sub *client.Submission) { sub.WebhookMaxRetries = new(-1) })
		<-time.After(30 * time.Hour)
		got := s.Receiver.Requests()
		if lasted := got[len(got)-1].At.Sub(got[0].At); lasted < 23*time.Hour || lasted > 24*time.Hour {
			t.Errorf("%d deliveries in %v", len(got), lasted)
		}
	})
}

func TestResultCarriesTheResponseHeaders(t *testing.T) {
	const want = `headers":{"Content-Length":"0","Link":"a, b","Location":"/operations/7"}`
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(202).With("Location", "/operations/7").With("Link", "a").With("Link", "b").
			With("Set-Cookie", "session=1").With("Connection", "X-Hop").With("X-Hop", "1").With("Keep-Alive", "timeout=5"))
		j := s.Settled(s.Submit())
		if got := j.Result.Headers.Get("location"); got != "/operations/7" {
			t.Errorf("the client reads Location as %q", got)
		}
		if _, _, body := s.Send(http.MethodGet, "/jobs/"+j.JobID, nil, nil); !strings.Contains(body, `"`+want) {
			t.Errorf("the job is %s", body)
		}
		if _, _, stream := s.Send(http.MethodGet, "/jobs/"+j.JobID+"/stream", nil, nil); !strings.Contains(stream, `"response_`+want) {
			t.Errorf("the stream is %s", stream)
		}
		if body := string(s.Receiver.Requests()[0].Body); !strings.Contains(body, `"response_`+want) {
			t.Errorf("the webhook is %s", body)
		}
	})
}
