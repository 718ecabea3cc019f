package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestThrottledJobIsRetriedAfterTheStatedWait(t *testing.T) {
	tooMany := nodetest.Status(429)
	for name, c := range map[string]struct {
		reply nodetest.Reply
		wait  time.Duration
	}{
		"403 with Retry-After":     {nodetest.Status(403).With("Retry-After", "3"), 3 * time.Second},
		"403 with nothing left":    {nodetest.Status(403).With("X-RateLimit-Remaining", "0").With("X-RateLimit-Reset", "40"), 40 * time.Second},
		"Retry-After with a point": {tooMany.With("Retry-After", "4.0"), 4 * time.Second},
		"milliseconds":             {tooMany.With("retry-after-ms", "20000"), 20 * time.Second},
		"RateLimit":                {tooMany.With("RateLimit", `"default";r=0;t=50`), 50 * time.Second},
		"wait in the body":         {tooMany.Body(`{"error":{"details":[{"retryDelay":"25s"}]}}`), 25 * time.Second},
		"only the empty bucket": {
			tooMany.With("x-ratelimit-remaining-requests", "950").With("x-ratelimit-reset-requests", "1h12m").
				With("x-ratelimit-remaining-tokens", "0").With("x-ratelimit-reset-tokens", "1.8s"), 2 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(c.reply, nodetest.Text("done"))
				s.Receiver.Reply(c.reply, nodetest.Status(200))
				j := s.Settled(s.Submit())
				if j.Result.Body != "done" || j.Webhook.State != job.WebhookDelivered {
					t.Errorf("the job went %s", fixture.Story(j))
				}
				for _, got := range [][]nodetest.Request{s.Target.Requests(), s.Receiver.Requests()} {
					if len(got) != 2 || got[1].At.Sub(got[0].At).Round(time.Second) != c.wait {
						t.Errorf("got %+v, want one retry after %v", got, c.wait)
					}
				}
			}, fixture.Takes(50, 4))
		})
	}
}

func TestForbiddenWithRequestsLeftIsFinal(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(403).With("X-RateLimit-Remaining", "17").With("X-RateLimit-Reset", "40"))
		fixture.WantStory(t, s.Ended(s.Submit(fixture.NoWebhook)), "failed 403: 403; none")
	})
}

func TestExhaustedQuotaFailsAtOnce(t *testing.T) {
	const body = `{"error":{"code":"insufficient_quota"}}`
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).Body(body))
		j := s.Ended(s.Submit(fixture.NoWebhook))
		if fixture.WantStory(t, j, "failed 429: 429; none"); j.Result.Body != body {
			t.Errorf("the result is %q", j.Result.Body)
		}
		if n := len(s.Target.Requests()); n != 1 {
			t.Errorf("the target got %d requests", n)
		}
	})
}

func TestProxyRelaysAnExhaustedQuotaAndDivertsNoOtherTenant(t *testing.T) {
	const body = `{"error":{"code":"insufficient_quota"}}`
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).Body(body), nodetest.Text("done"))
		if r := call(s, fixture.NoWebhook); r.Status != 429 || r.Body != body {
			t.Errorf("got %d %s", r.Status, r.Body)
		}
		if r := call(s, fixture.NoWebhook, fixture.User("other")); r.Status != 200 || r.Body != "done" {
			t.Errorf("the other tenant got %d %s", r.Status, r.Body)
		}
	})
}

// throttleFor has the target return 429 without a wait for a while, and then reply.
func throttleFor(s *fixture.Stage, d time.Duration, then nodetest.Reply) {
	end := time.Now().Add(d)
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		if r.At.Before(end) {
			return nodetest.Status(429)
		}
		return then
	})
}

func TestDefaultRetriesOutlastThrottling(t *testing.T) {
	for _, d := range []time.Duration{70 * time.Second, job.ThrottleGrace} {
		t.Run(d.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				throttleFor(s, d, nodetest.Text("done"))
				id := s.Submit(fixture.NoWebhook)
				<-time.After(time.Minute) // the count of uncharged attempts survives a restart
				s.Node.Kill(nodetest.ProcessDeath)
				s.Node.Start()
				j := s.Ended(id)
				last := j.Attempts[len(j.Attempts)-1]
				if late := time.Duration(last.StartedAt-j.CreatedAt)*time.Millisecond - d; j.Status != job.Completed || late > 34*time.Second {
					t.Errorf("the job went %s, %v after the throttling ended", fixture.Story(j), late)
				}
			})
		})
	}
}

func TestThrottlingUsesUpRetriesAfterTheGrace(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429))
		j := s.Ended(s.Submit(fixture.NoWebhook))
		charged := 0
		for _, a := range j.Attempts {
			if a.StartedAt-j.Attempts[0].StartedAt >= job.ThrottleGrace.Milliseconds() {
				charged++
			}
		}
		if j.Status != job.Failed || charged != 1+j.MaxRetries {
			t.Errorf("the job went %s, with %d attempts after the grace", fixture.Story(j), charged)
		}
	})
}

func TestThrottlingLeavesAllRetriesForOtherFailures(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		throttleFor(s, 10*time.Second, nodetest.Status(500))
		want := "failed 500: 429 429 429 429" + strings.Repeat(" 500", 15) + "; none"
		fixture.WantStory(t, s.Ended(s.Submit(fixture.NoWebhook)), want)
	}, fixture.Takes(50, 4))
}

func TestExplicitRetriesCountThrottledAttempts(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429))
		fixture.WantStory(t, s.Ended(s.Submit(fixture.NoWebhook, retries(job.DefaultMaxRetries))), "failed 429: 429 429 429 429 429; none")
	})
}

func TestProxyQueuesEveryFormOfThrottling(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{
		"529":     nodetest.Status(529).With("Retry-After", "1"),
		"403":     nodetest.Status(403).With("Retry-After", "1"),
		"GraphQL": nodetest.Status(200).With("Retry-After", "1").Body(`{"errors":[{"type":"RATE_LIMITED"}]}`),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(reply, nodetest.Text("done"))
				r := call(s, fixture.NoWebhook)
				s.FellBack(r, "upstream_overloaded", "proxy_fallback queued dispatching completed")
				if got := r.Field("completed", "body"); got != `"done"` {
					t.Errorf("the result is %s", got)
				}
			})
		})
	}
}

// submitMixed submits n jobs, of which those that bad selects get the failure.
func submitMixed(s *fixture.Stage, n int, bad func(i int) bool, failure nodetest.Reply) {
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		if strings.HasPrefix(r.Path, "/bad") {
			return failure
		}
		return nodetest.Text("done")
	})
	for i := range n {
		s.Submit(fixture.NoWebhook, fixture.To(s.Target.URL(map[bool]string{true: "/bad", false: "/good"}[bad(i)])))
	}
}

func goodRequests(s *fixture.Stage) (n int) {
	for _, r := range s.Target.Requests() {
		if r.Path == "/good" {
			n++
		}
	}
	return n
}

func TestAFewBadJobsDoNotSlowTheGoodOnes(t *testing.T) {
	everyFifth := func(i int) bool { return i%5 == 0 }
	for name, c := range map[string]struct {
		bad     func(i int) bool
		failure nodetest.Reply
	}{
		"every fifth gets 500":     {everyFifth, nodetest.Status(500)},
		"every fifth gets 504":     {everyFifth, nodetest.Status(504)},
		"every fifth gets a reset": {everyFifth, nodetest.Reset()},
		"two runs of ten":          {func(i int) bool { return i%50 < 10 }, nodetest.Status(500)},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				// The later batches wait among the retries of the earlier ones.
				for batch := 1; batch <= 3; batch++ {
					submitMixed(s, 100, c.bad, c.failure)
					<-time.After(5 * time.Second)
					if n := goodRequests(s); n != 80*batch {
						t.Fatalf("%d good jobs were sent 5 s after batch %d", n, batch)
					}
				}
			}, fixture.Takes(50, 4))
		})
	}
}

func TestRunOfBadJobsDoesNotStallTheGoodOnes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		submitMixed(s, 100, func(i int) bool { return i < 20 }, nodetest.Status(500))
		<-time.After(5 * time.Second)
		if n := goodRequests(s); n != 80 {
			t.Errorf("%d of 80 good jobs were sent in 5 s", n)
		}
	}, fixture.Takes(50, 4))
}

func TestTenantWhoseJobsMostlyFailSlowsDownAlone(t *testing.T) {
	for _, share := range []int{75, 100} {
		t.Run(fmt.Sprint(share, " percent"), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				submitMixed(s, 200, func(i int) bool { return i%4*25 < share }, nodetest.Status(500))
				<-time.After(10 * time.Second)
				if n := len(s.Target.Requests()); n > 100 { // a fifth of the configured rate
					t.Errorf("the failing tenant sent %d requests in 10 s", n)
				}
				before := goodRequests(s)
				for range 100 {
					s.Submit(fixture.NoWebhook, fixture.User("other"), fixture.To(s.Target.URL("/good")))
				}
				<-time.After(2500 * time.Millisecond)
				if n := goodRequests(s) - before; n < 100 {
					t.Errorf("the other tenant sent %d of 100 requests in 2.5 s", n)
				}
				s.Target.Reply(nodetest.Text("repaired"))
			}, fixture.Takes(50, 4))
		})
	}
}
