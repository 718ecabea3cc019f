package models_test

import (
	"fmt"
	"math"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// limiter is a provider's limit of 600 requests a minute.
type limiter struct {
	burst  float64
	window bool // the tokens return at the end of each minute, not continuously
	reject func(next, full time.Duration) nodetest.Reply

	mu       sync.Mutex
	tokens   float64
	refilled time.Time
	last     time.Time // time of the latest allowed request
	passed   int
}

const limiterRPS = 10

func (l *limiter) answer(nodetest.Request) nodetest.Reply {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	elapsed := now.Sub(l.refilled)
	if l.window {
		elapsed = elapsed.Truncate(time.Minute)
	}
	l.tokens, l.refilled = min(l.burst, l.tokens+elapsed.Seconds()*limiterRPS), l.refilled.Add(elapsed)
	if l.tokens >= 1 {
		l.tokens, l.passed, l.last = l.tokens-1, l.passed+1, now
		return nodetest.Text("ok").Late(200 * time.Millisecond)
	}
	until := func(tokens float64) time.Duration {
		if l.window {
			return l.refilled.Add(time.Minute).Sub(now)
		}
		return time.Duration((tokens - l.tokens) / limiterRPS * float64(time.Second))
	}
	return l.reject(until(1), until(l.burst)).Late(50 * time.Millisecond)
}

// least returns the shortest time in which the limiter allows n requests.
func (l *limiter) least(n int) time.Duration {
	d := time.Duration((float64(n) - l.burst) / limiterRPS * float64(time.Second))
	if l.window {
		return (d + time.Minute - 1).Truncate(time.Minute)
	}
	return d
}

func ceilSeconds(d time.Duration) string { return strconv.Itoa(int(math.Ceil(d.Seconds()))) }

// providerStyles returns each provider's style of rate-limit response. next is the time until one request is allowed, and full is
// the time until the bucket is full.
func providerStyles() map[string]func(next, full time.Duration) nodetest.Reply {
	tooMany := nodetest.Status(http.StatusTooManyRequests)
	return map[string]func(next, full time.Duration) nodetest.Reply{
		"OpenAI": func(_, full time.Duration) nodetest.Reply {
			return tooMany.With("x-ratelimit-remaining-requests", "0").With("x-ratelimit-reset-requests", full.String()).
				With("x-ratelimit-remaining-tokens", "90000").With("x-ratelimit-reset-tokens", "1h12m")
		},
		"Azure OpenAI": func(next, _ time.Duration) nodetest.Reply {
			return tooMany.With("retry-after-ms", fmt.Sprint(next.Milliseconds()))
		},
		"Anthropic": func(next, full time.Duration) nodetest.Reply {
			return tooMany.With("retry-after", ceilSeconds(next)).With("anthropic-ratelimit-requests-remaining", "0").
				With("anthropic-ratelimit-requests-reset", time.Now().Add(full).Format(time.RFC3339))
		},
		"Gemini": func(_, full time.Duration) nodetest.Reply {
			return tooMany.Body(`{"error":{"details":[{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"` + ceilSeconds(full) + `s"}]}}`)
		},
		"GitHub": func(_, full time.Duration) nodetest.Reply {
			return nodetest.Status(http.StatusForbidden).With("x-ratelimit-remaining", "0").
				With("x-ratelimit-reset", fmt.Sprint(time.Now().Add(full).Unix()))
		},
		"Shopify REST": func(time.Duration, time.Duration) nodetest.Reply { return tooMany.With("Retry-After", "2.0") },
		"Shopify GraphQL": func(time.Duration, time.Duration) nodetest.Reply {
			return nodetest.Status(http.StatusOK).Body(`{"errors":[{"extensions":{"code":"THROTTLED"}}],"extensions":{"cost":{
				"requestedQueryCost":10,"throttleStatus":{"currentlyAvailable":3,"restoreRate":100.0}}}}`)
		},
		"Discord": func(next, _ time.Duration) nodetest.Reply {
			return tooMany.Body(fmt.Sprintf(`{"retry_after":%.3f,"global":false}`, next.Seconds()))
		},
		"Slack": func(next, _ time.Duration) nodetest.Reply {
			return tooMany.With("Retry-After", ceilSeconds(next)).Body(`{"ok":false,"error":"ratelimited"}`)
		},
		"Stripe": func(time.Duration, time.Duration) nodetest.Reply {
			return tooMany.Body(`{"error":{"code":"rate_limit"}}`)
		},
		"IETF": func(_, full time.Duration) nodetest.Reply {
			return tooMany.With("RateLimit", `"default";r=0;t=`+ceilSeconds(full))
		},
	}
}

// A backlog drains at close to the provider's limit although the configured rate is five times too high.
func TestBacklogDrainsAtTheProvidersLimit(t *testing.T) {
	styles := providerStyles()
	limiters := map[string]*limiter{
		"small bucket with a wait":    {burst: 10, reject: styles["Anthropic"]},
		"small bucket without a wait": {burst: 10, reject: styles["Stripe"]},
		"fixed window with a wait":    {burst: 600, window: true, reject: styles["GitHub"]},
		"fixed window without a wait": {burst: 600, window: true, reject: styles["Stripe"]},
	}
	for name, style := range styles {
		limiters[name] = &limiter{burst: 600, reject: style}
	}
	for name, l := range limiters {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) { drainThrough(t, s, l) }, fixture.Takes(5*limiterRPS, 32))
		})
	}
}

func drainThrough(t *testing.T, s *fixture.Stage, l *limiter) {
	const jobs = 2000
	start := time.Now()
	l.tokens, l.refilled = l.burst, start
	s.Target.Answer(l.answer)
	for range jobs {
		s.Submit(fixture.NoWebhook)
	}
	s.Node.WaitIdle()
	completed := 0
	for _, err := range s.Node.Client().List(t.Context(), client.Query{Status: job.Completed, PageSize: 200}) {
		if err != nil {
			t.Fatal(err)
		}
		completed++
	}
	took, least := l.last.Sub(start), l.least(jobs)
	t.Logf("%.2f times the least possible; %d rejected attempts", took.Seconds()/least.Seconds(), len(s.Target.Requests())-jobs)
	if completed != jobs || l.passed != jobs || took > least*3/2 {
		t.Errorf("%d jobs completed and %d requests passed in %v; the least possible is %v", completed, l.passed, took, least)
	}
}
