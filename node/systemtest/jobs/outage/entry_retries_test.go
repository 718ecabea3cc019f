package outage_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func retriesOfTheEntry(n int) func(*node.Config) {
	return func(c *node.Config) { c.Targets.Default.MaxRetries, c.Targets.Default.HasMaxRetries = n, true }
}

func require2xx(c *node.Config) { c.Targets.Default.Require2xx = true }

func TestReloadSavesAJobThatWaitsForItsLastRetry(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	play(t, func(t *testing.T, s *fixture.Stage) {
		end, id := status(500)(s.Target), s.Submit()
		time.Sleep(10 * time.Second)
		s.LoadYAML(path, "upstreams: {target.test: {max_retries: -1, require_2xx: true, max_concurrent_per_tenant: 2}}")
		time.Sleep(3 * time.Hour)
		if j := s.Get(id); j.Status != "queued" || j.MaxRetries != -1 || !j.RetriesFromTarget {
			t.Errorf("the job is %+v", j)
		}
		_, _, body := s.Send(http.MethodGet, "/targets", nil, nil)
		if !strings.Contains(body, `"max_retries":-1,"require_2xx":true,"max_concurrent_per_tenant":2`) {
			t.Errorf("GET /targets returns %s", body)
		}
		end()
		recovered := time.Now()
		wantDelivered(t, s, []string{id}) // it polls too rarely to time the job
		if took := requestsSince(s.Target, recovered)[0].At.Sub(recovered); took > 6*time.Minute {
			t.Errorf("the job took %v, want at most 6m", took)
		}

		s.LoadYAML(path, "defaults: {rps: 50}")
		if j := s.Get(id); j.MaxRetries != 14 || j.RetriesFromTarget {
			t.Errorf("the entry's retries were stored with the job: %+v", j)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestJobsOwnRetriesWinOverTheEntry(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		status(500)(s.Target)
		fixture.WantStory(t, s.Ended(s.Submit(retries(1), fixture.NoWebhook)), "failed 500: 500 500; none")
	}, retriesOfTheEntry(-1))
}

func TestEntrysRetriesOutlastACrashAfterTheDefaultNumber(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		status(500)(s.Target)
		id := s.Submit()
		time.Sleep(40 * time.Second)
		end := replyWith(nodetest.Hang())(s.Target)
		time.Sleep(time.Minute)
		s.Node.Kill(nodetest.ProcessDeath)
		end()
		s.Node.Start()
		fixture.WantStory(t, s.Settled(id), "completed 200: 500 500 500 500 500 500 crashed_worker 200; delivered after 1")
	}, retriesOfTheEntry(-1))
}

func TestEntrysRetriesLeaveProxyCallsAndRoutesAlone(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		status(404)(s.Target)
		s.StartVia().Want(t, http.StatusNotFound, "")
		fixture.WantStory(t, s.Ended(s.StartVia("Prefer", "respond-async").ID()), "completed 404: 404; none")
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("X-Aqueduct-Attempt") == "1" {
				return nodetest.Status(429).With("Retry-After", "1")
			}
			return nodetest.Status(404)
		})
		queued := s.CallWith(fixture.CallOf(s.Submission()))
		if j := s.Ended(queued.ID()); j.Status != "completed" || j.MaxRetries != 4 {
			t.Errorf("a queued call of POST /proxy went %q", fixture.Story(j))
		}
	}, fixture.Route(time.Minute), retriesOfTheEntry(-1), require2xx)
}

func TestWebhooksTakeRetriesOnlyFromTheirOwnBlock(t *testing.T) {
	for file, want := range map[string]string{
		"defaults: {max_retries: 1}\nupstreams: {receiver.test: {max_retries: 1}}": "failed after 11",
		"webhooks: {max_retries: 2}":  "failed after 3",
		"webhooks: {max_retries: -1}": "delivered",
	} {
		fixture.PlayFile(t, file, func(t *testing.T, s *fixture.Stage) {
			end, id := status(500)(s.Receiver.Server), s.Submit()
			time.Sleep(3 * time.Hour)
			end()
			if got := fixture.Story(s.Settled(id)); !strings.Contains(got, want) {
				t.Errorf("with %q, the job went %q", file, got)
			}
		}, keepForADay, func(c *node.Config) { c.FailedTTLSeconds = 86400 })
	}
}

func TestRequire2xx(t *testing.T) {
	for want, reply := range map[string]nodetest.Reply{
		"completed 204: 204; none":              nodetest.Status(204),
		"failed 404: 404 404 404 404 404; none": nodetest.Status(404),
		"failed 303: 303 303 303 303 303; none": nodetest.Status(303).With("Location", "/done"),
		"failed 422: 422; none":                 nodetest.Status(422).With("X-Aqueduct-No-Retry", "true"),
	} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(reply)
			var ids []string
			for range 12 { // enough for an outage
				ids = append(ids, s.Submit(fixture.NoWebhook))
			}
			time.Sleep(18 * time.Second)
			for _, id := range ids {
				fixture.WantStory(t, s.Get(id), want)
			}
		}, require2xx, retriesOfTheEntry(4))
	}
}

func TestUnacceptedResponseOfATrialDoesNotEndTheHold(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		badGateway(s.Target)
		ids := submit(s, 30, 3)
		time.Sleep(5 * time.Minute)
		end, since := status(404)(s.Target), time.Now()
		time.Sleep(40 * time.Second)
		sent := make(map[string]bool)
		for _, r := range requestsSince(s.Target, since) {
			sent[r.Header.Get("X-Aqueduct-Job-Id")] = true
		}
		if len(sent) == 0 || len(sent) > 3 {
			t.Errorf("%d jobs were sent in 40 s", len(sent))
		}
		end()
		wantDelivered(t, s, ids)
	}, require2xx, retriesOfTheEntry(10))
}

func TestUnacceptedJobsDoNotKeepARecoveredHostDown(t *testing.T) {
	eachCommonFault(t, func(t *testing.T, begin fault) {
		play(t, func(t *testing.T, s *fixture.Stage) {
			s.Node.KeepsWork = true
			end := begin(s.Target)
			submit(s, 40, 40)
			good := s.Submit(func(sub *client.Submission) { sub.Body = []byte("good") })
			time.Sleep(time.Minute)
			end()
			atPath("/work", nodetest.Status(400))(s.Target)
			time.Sleep(20 * time.Second)
			if j := s.Get(good); j.Status != "completed" {
				t.Errorf("the good job went %q", fixture.Story(j))
			}
		}, require2xx, retriesOfTheEntry(-1))
	})
}

func TestUnacceptedJobsDelayNoOther(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		atPath("/work", nodetest.Status(400).With("Retry-After", "5"))(s.Target)
		submit(s, 20, 1)
		for range 30 {
			good := func(sub *client.Submission) { sub.UserID, sub.Body = "user-0", []byte("good") }
			within(t, time.Second, "a good job", func() { s.Ended(s.Submit(good)) })
			time.Sleep(3 * time.Second)
		}
	}, require2xx, retriesOfTheEntry(-1))
}
