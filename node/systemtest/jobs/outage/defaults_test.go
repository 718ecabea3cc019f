package outage_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// inTurn gives each attempt of a job its own reply, and repeats the last.
func inTurn(s *nodetest.Server, replies ...nodetest.Reply) {
	s.Answer(func(r nodetest.Request) nodetest.Reply {
		var attempt int
		_, _ = fmt.Sscan(r.Header.Get("X-Aqueduct-Attempt"), &attempt)
		return replies[min(attempt, len(replies))-1]
	})
}

func TestRejectedWriteFailsWithItsResponse(t *testing.T) {
	st := nodetest.Status
	play(t, func(t *testing.T, s *fixture.Stage) {
		for _, c := range []struct {
			method  string
			replies []nodetest.Reply
			want    job.Status
		}{
			{"POST", []nodetest.Reply{st(404)}, job.Failed},
			{"PUT", []nodetest.Reply{st(302)}, job.Failed},
			{"PATCH", []nodetest.Reply{st(410)}, job.Failed},
			{"DELETE", []nodetest.Reply{st(401)}, job.Failed},
			{"POST", []nodetest.Reply{st(409)}, job.Failed},
			{"POST", []nodetest.Reply{st(429), st(409)}, job.Failed},
			{"POST", []nodetest.Reply{st(503), st(412)}, job.Failed},
			{"POST", []nodetest.Reply{st(500), st(400)}, job.Failed},
			{"POST", []nodetest.Reply{st(504), st(409)}, job.Completed},
			{"PUT", []nodetest.Reply{nodetest.Reset(), st(412)}, job.Completed},
			{"POST", []nodetest.Reply{st(408), st(425), st(200)}, job.Completed},
			{"POST", []nodetest.Reply{st(303)}, job.Completed},
			{"PUT", []nodetest.Reply{st(304)}, job.Completed},
			{"DELETE", []nodetest.Reply{st(404)}, job.Completed},
			{"DELETE", []nodetest.Reply{st(410)}, job.Completed},
			{"GET", []nodetest.Reply{st(404)}, job.Completed},
		} {
			inTurn(s.Target, c.replies...)
			j := s.Settled(s.Submit(func(sub *client.Submission) { sub.Method = c.method }))
			if j.Status != c.want || len(j.Attempts) != len(c.replies) {
				t.Errorf("a %s went %q, want %s", c.method, fixture.Story(j), c.want)
			}
		}

		s.Target.Reply(st(401).With("Content-Type", "text/plain").Body("expired"))
		j := s.Settled(s.Submit())
		if j.Reason != "upstream returned 401" || j.Result.Body != "expired" || j.Result.ContentType != "text/plain" {
			t.Errorf("the job has the reason %q and the result %+v", j.Reason, j.Result)
		}
		_, _, stream := s.Send(http.MethodGet, "/jobs/"+j.JobID+"/stream", nil, nil)
		webhooks := s.Receiver.Requests()
		for _, text := range []string{stream, string(webhooks[len(webhooks)-1].Body)} {
			for _, want := range []string{"failed", `"body":"expired"`, `"response_status":401`} {
				if !strings.Contains(text, want) {
					t.Errorf("%s lacks %s", text, want)
				}
			}
		}
	})
}

func TestRequire2xxFalseCompletesARejectedWrite(t *testing.T) {
	fixture.PlayFile(t, "defaults: {require_2xx: false}", func(t *testing.T, s *fixture.Stage) {
		status(404)(s.Target)
		fixture.WantStory(t, s.Ended(s.Submit(fixture.NoWebhook)), "completed 404: 404; none")
	})
}

func TestDefaultRetriesDependOnTheFailure(t *testing.T) {
	st, hang := nodetest.Status, nodetest.Hang()
	for name, c := range map[string]struct {
		replies  []nodetest.Reply
		edit     func(*client.Submission)
		attempts int
	}{
		"500":                 {[]nodetest.Reply{st(500)}, fixture.NoWebhook, 15},
		"502":                 {[]nodetest.Reply{st(502)}, fixture.NoWebhook, 15},
		"501":                 {[]nodetest.Reply{st(501)}, fixture.NoWebhook, 5},
		"timeouts":            {[]nodetest.Reply{hang}, fixture.NoWebhook, 5},
		"late resets":         {[]nodetest.Reply{nodetest.Reset().Late(8 * time.Second)}, fixture.NoWebhook, 5},
		"timeouts after 500s": {[]nodetest.Reply{st(500), st(500), st(500), hang}, fixture.NoWebhook, 8},
		"an order key":        {[]nodetest.Reply{st(500)}, ordered, 15},
		"an unknown host":     {[]nodetest.Reply{st(500)}, fixture.To("http://mistyped.test/"), 5},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				inTurn(s.Target, c.replies...)
				if j := s.Ended(s.Submit(c.edit)); j.Status != job.Failed || len(j.Attempts) != c.attempts {
					t.Errorf("the job went %q, want %d attempts", fixture.Story(j), c.attempts)
				}
			})
		})
	}
}

func TestDefaultRetriesDependOnWhatWaits(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, c *fixture.Cluster) {
		for i := range 12 { // some users have another owner
			body := fmt.Sprintf(`{"user_id":"u%d","idempotent_key":"k","method":"POST","url":%q}`, i, c.Target.URL("/"))
			headers, want := map[string]string{}, `"max_retries":14`
			if i%2 == 0 {
				headers["X-Aqueduct-Awaited"] = "true"
				want = `"max_retries":4`
			}
			_, _, receipt := c.Send(http.MethodPost, "/jobs", strings.NewReader(body), headers)
			id := strings.Split(receipt, `"`)[3]
			if _, _, j := c.Send(http.MethodGet, "/jobs/"+id, nil, nil); !strings.Contains(j, want) {
				t.Errorf("with %v, the job is %s", headers, j)
			}
		}
	})
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		if j := s.Ended(s.Submit()); j.MaxRetries != 4 {
			t.Errorf("in drain mode, a job has %d retries", j.MaxRetries)
		}
	}, fixture.DrainModeTo("http://receiver.test/ledger"))
}

func TestHoldAndRestartsDoNotShortenTheDefaultRetries(t *testing.T) {
	for name, begin := range map[string]fault{"504": status(504), "503 with a short Retry-After": retryIn(503, "2")} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *fixture.Stage) {
				s.Node.KeepsWork = true
				end, ids := begin(s.Target), submit(s, 3, 3)
				for range 10 {
					time.Sleep(3 * time.Minute)
					s.Node.Stop()
					s.Node.Start()
				}
				end()
				wantDelivered(t, s, ids)
			}, func(c *node.Config) { c.Targets.Default.HoldWhileDown = 10 * time.Minute })
		})
	}
}

func TestStopBeginsNoAttemptThatItWouldCut(t *testing.T) {
	for _, line := range []job.Line{job.Calls, job.Deliveries} {
		play(t, func(t *testing.T, s *fixture.Stage) {
			s.Node.KeepsWork = true
			server := s.Target
			if line == job.Deliveries {
				server = s.Receiver.Server
			}
			server.Reply(nodetest.Status(200).Late(4 * time.Second))
			ids := submit(s, 12, 1)
			time.Sleep(2 * time.Second)
			stopped := time.Now()
			s.Node.Stop()
			if begun := len(requestsSince(server, stopped)); begun < 4 {
				t.Errorf("%v: the stopping node has begun only %d attempts", line, begun)
			}
			s.Node.Start()
			wantDelivered(t, s, ids)
			if most := mostSends(server); most != 1 {
				t.Errorf("%v: a request was sent %d times", line, most)
			}
		}, fixture.Takes(50, 1), func(c *node.Config) {
			c.Webhooks.Default.MaxConcurrent = 1
			c.ShutdownTimeoutSeconds = 30
		})
	}
}

func TestStopSendsItsBacklogAfterOneSlowAttempt(t *testing.T) {
	play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Target.Reply(nodetest.Status(200).Late(8*time.Second), nodetest.Status(200))
		for range 3 {
			s.Settled(s.Submit())
		}
		before := s.Calls()
		for range 20 {
			s.Submit(fixture.NoWebhook)
		}
		s.Node.Stop()
		if sent := s.Calls() - before; sent != 20 {
			t.Errorf("the node has sent %d of 20 jobs", sent)
		}
	}, fixture.Takes(10, 1), func(c *node.Config) { c.ShutdownTimeoutSeconds = 10 })
}
