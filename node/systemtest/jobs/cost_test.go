package jobs_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// wantGaps checks the time between consecutive requests.
func wantGaps(t *testing.T, requests []nodetest.Request, want func(i int) time.Duration) {
	t.Helper()
	if len(requests) < 2 {
		t.Fatalf("got %d requests", len(requests))
	}
	for i := range len(requests) - 1 {
		if gap := requests[i+1].At.Sub(requests[i].At); (gap - want(i)).Abs() > 5*pace.Slack {
			t.Fatalf("request %d came %v after the one before, want %v", i+1, gap, want(i))
		}
	}
}

func TestCostBudgetHoldsForJobsOnDiskAndAfterARestart(t *testing.T) {
	t.Parallel()
	const jobs = 150 // more than a tenant queue keeps in memory
	cost := func(i int) time.Duration { return time.Duration(1+i%7) * time.Second }
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var last string
		for i := range jobs {
			last = s.Submit(fixture.Costs(cost(i).Seconds()))
		}
		time.Sleep(400*time.Second + time.Second/2)
		s.Node.KeepsWork = true
		s.Node.Stop()
		before := len(s.Target.Requests())
		s.Node.Start()
		if got := s.Ended(last).Cost; got != cost(jobs-1).Seconds() {
			t.Errorf("the job shows a cost of %v", got)
		}
		all := s.Target.Requests()
		wantGaps(t, all[:before], cost)
		wantGaps(t, all[before:], func(i int) time.Duration { return cost(before + i) })
	}, fixture.Metered(pace.Metering{CostPerMinute: 60}))
}

func TestReloadAppliesABudgetAndWeightsToWaitingJobs(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.LoadYAML(path, "defaults: {rps: 0.1}")
		for i := range 40 {
			s.Submit(fixture.Labelled("a", i), fixture.Costs(10))
			s.Submit(fixture.Labelled("b", i), fixture.Costs(10))
		}
		s.LoadYAML(path, "defaults: {rps: 1000, cost_per_minute: 600, weights: {b: 3}}")
		s.Node.WaitIdle()
		requests := s.Target.Requests()[1:]
		wantGaps(t, requests, func(int) time.Duration { return time.Second })
		if got := order(requests[:40]); strings.Count(got, "b") < 29 || strings.Count(got, "b") > 31 {
			t.Errorf("got %s, want three of b for each of a", got)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestTokensAreChargedAsTheResponseReports(t *testing.T) {
	t.Parallel()
	const openAI = `{"usage":{"prompt_tokens":200,"completion_tokens":300}}`
	const anthropic = `data: {"message":{"usage":{"input_tokens":200,"output_tokens":1}}}` + "\n\n" + `data: {"usage":{"output_tokens":300}}` + "\n\n"
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write([]byte(openAI)) // a Buffer does not fail
	_ = w.Close()
	for name, c := range map[string]struct {
		body, coding string
		gap          time.Duration
	}{
		"OpenAI":           {openAI, "identity", 5 * time.Second},
		"Anthropic stream": {anthropic, "identity", 5 * time.Second},
		"compressed":       {zipped.String(), "gzip", 5 * time.Second},
		"no usage":         {"data: [DONE]\n\n", "identity", 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Status(http.StatusOK).Body(c.body).With("Content-Encoding", c.coding).Trickle(time.Millisecond))
				var last string
				for range 4 {
					last = s.Submit(func(sub *client.Submission) { sub.Body = []byte(`{"input":"four","max_tokens":1999}`) })
				}
				s.Settled(last)
				wantGaps(t, s.Target.Requests(), func(int) time.Duration { return c.gap })
				if got := s.Receiver.Of(last)[0].Message.Bytes(); string(got) != c.body {
					t.Errorf("the result is %q", got)
				}
			}, fixture.Metered(pace.Metering{CostPerMinute: 6000, LLMTokens: true}))
		})
	}
}

func TestReadingAnObjectWithUsageIsFree(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(http.StatusOK).Body(`{"usage":{"input_tokens":5000000,"output_tokens":1000000}}`))
		for _, call := range [][2]string{{"GET", "/v1/batches/b"}, {"POST", "/v1/batches/b/cancel"}, {"GET", "/v1/responses/r"}} {
			s.Ended(s.Submit(func(sub *client.Submission) { sub.Method, sub.URL = call[0], s.Target.URL(call[1]) }))
		}
		all := s.Target.Requests()
		if took := all[2].At.Sub(all[0].At); took > time.Second {
			t.Errorf("three free calls took %v", took)
		}
	}, fixture.Metered(pace.Metering{CostPerMinute: 6000, LLMTokens: true}))
}

func TestLearnedLimitDelaysOnlyItsAPIKey(t *testing.T) {
	t.Parallel()
	key := func(user, value string) func(*client.Submission) {
		return func(sub *client.Submission) {
			sub.UserID, sub.Headers = user, map[string]string{"Authorization": value}
		}
	}
	for learn, want := range map[bool]time.Duration{true: 40 * time.Second, false: 0} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("ok").With("RateLimit", "limit=100, remaining=0, reset=40"), nodetest.Text("ok"))
			s.Ended(s.Submit(key("a", "spent")))
			waits := s.Submit(key("b", "spent"))
			s.Ended(s.Submit(key("a", "fresh")))
			s.Ended(waits)
			all := s.Target.Requests()
			for _, r := range all[1:] {
				wait := map[string]time.Duration{"spent": want}[r.Header.Get("Authorization")]
				if got := r.At.Sub(all[0].At); (got - wait).Abs() > time.Second {
					t.Errorf("learn_limits %t: key %s was sent after %v, want %v", learn, r.Header.Get("Authorization"), got, wait)
				}
			}
		}, fixture.Metered(pace.Metering{LearnLimits: learn}))
	}
}

func TestDirectAttemptCountsAgainstTheCostBudget(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for i := range 2 {
			body := fmt.Sprintf(`{"user_id":"u","idempotent_key":"%d","method":"GET","url":%q,"cost":10}`, i, s.Target.URL("/"))
			if status, _, text := s.Send("POST", "/proxy", strings.NewReader(body), nil); status != http.StatusOK {
				t.Fatalf("got %d %s", status, text)
			}
		}
		s.Ended(s.Submit())
		wantGaps(t, s.Target.Requests(), func(i int) time.Duration { return time.Duration(i) * 20 * time.Second })
	}, fixture.Metered(pace.Metering{CostPerMinute: 60}))
}

func TestDirectAttemptsSkipTheRampOfQueuedJobsButNotAUsedUpQuota(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		done := nodetest.Text("done")
		usedUp := nodetest.Text("done").With("X-Ratelimit-Limit", "3").With("X-Ratelimit-Remaining", "0").With("X-Ratelimit-Reset-After", "20")
		s.Target.Reply(done, done, usedUp, done)
		for i := range 4 {
			body := fmt.Sprintf(`{"user_id":"u","idempotent_key":"%d","method":"GET","url":%q}`, i, s.Target.URL("/"))
			_, _, text := s.Send("POST", "/proxy", strings.NewReader(body), nil)
			if queued := strings.Contains(text, "proxy_fallback"); queued != (i == 3) {
				t.Errorf("request %d got %s", i, text)
			}
		}
	}, fixture.Metered(pace.Metering{LearnLimits: true, StartRPS: 10}))
}

func TestRouteRejectsAtOnceWhatTheCostBudgetCannotServeInTime(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		call := func() (int, http.Header, string) {
			return s.Send("POST", "/via/llm/chat", strings.NewReader(`{"max_tokens":1999}`), nil)
		}
		if status, _, text := call(); status != http.StatusOK {
			t.Fatalf("got %d %s", status, text)
		}
		start := time.Now()
		status, h, text := call()
		if status != http.StatusTooManyRequests || h.Get("Retry-After") != "120" || time.Since(start) > time.Second {
			t.Errorf("got %d, Retry-After %q, %s after %v, want 429 and 120 at once", status, h.Get("Retry-After"), text, time.Since(start))
		}
	}, fixture.Metered(pace.Metering{CostPerMinute: 1000, LLMTokens: true}), func(c *node.Config) {
		c.Routes = map[string]node.Route{"llm": {URL: "http://target.test", MaxWait: time.Minute}}
	})
}

func TestInvalidCostIsRejected(t *testing.T) {
	t.Parallel()
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, cost := range []string{"0", "-1", "1e10", "1e999", `"five"`, "true"} {
			body := `{"user_id":"u","idempotent_key":"k","method":"GET","url":"http://target.test","cost":` + cost + `}`
			status, _, text := s.Send("POST", "/jobs", strings.NewReader(body), nil)
			if status != http.StatusBadRequest || !strings.Contains(text, "cost must be a number from 0.001 to 1000000000, got ") {
				t.Errorf("cost %s: got %d %s", cost, status, text)
			}
		}
	})
}

func TestSharedCostBudgetIsDividedBetweenNodes(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		<-time.After(fixture.SharesKnownAfter)
		for _, n := range r.Nodes {
			r.Load(n, 100)
		}
		w := r.Watch(10 * time.Second)
		if total := w.Of(r.Nodes[0]) + w.Of(r.Nodes[1]) + w.Of(r.Nodes[2]); total < 57 || total > 63 {
			t.Errorf("got %d requests in 10 s at 360 a minute", total)
		}
	}, fixture.Shares(1000, 30), func(c *node.Config) { c.Targets.Default.Metering.CostPerMinute = 360 })
}
