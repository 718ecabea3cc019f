package pilot

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// bucket returns a token bucket that starts full.
func bucket(rate, size float64) func() bool {
	var tokens float64
	var last time.Time
	return func() bool {
		tokens, last = min(tokens+rate*time.Since(last).Seconds(), size), time.Now()
		if tokens < 1 {
			return false
		}
		tokens--
		return true
	}
}

// window returns a fixed window. The test starts in the middle of one.
func window(limit int, length time.Duration) func() bool {
	used := map[int64]int{}
	return func() bool {
		n := time.Now().Add(length/2).UnixNano() / int64(length)
		used[n]++
		return used[n] <= limit
	}
}

func limited(allow func() bool, status int, roundTrip, latency time.Duration) http.HandlerFunc {
	var mu sync.Mutex
	return func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		allowed := allow()
		mu.Unlock()
		time.Sleep(roundTrip)
		if !allowed {
			w.WriteHeader(status)
			return
		}
		time.Sleep(latency)
	}
}

func TestRateLimitIsMeasured(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		rate    float64
		backend http.HandlerFunc
	}{
		"window of a second": {10, limited(window(10, time.Second), 429, 0, 50*ms)},
		"window of a minute": {0.5, limited(window(30, time.Minute), 429, 0, 2*time.Second)},
		"no allowance, 503":  {10, limited(bucket(10, 1), 503, 0, ms)},
		"large allowance":    {2, limited(bucket(2, 40), 429, 0, 50*ms)},
		"bucket of a minute": {0.5, limited(bucket(0.5, 30), 429, 0, 5*time.Second)},
		"slow responses":     {5, limited(bucket(5, 5), 429, 0, 8*time.Second)},
		"empty bucket":       {10, limited(bucket(10, 10), 429, 0, 100*ms)},
		"empty, slow":        {20, limited(bucket(20, 20), 429, 0, time.Second)},
		"distant, high rate": {50, limited(bucket(50, 10), 429, 80*ms, 20*ms)},
	} {
		t.Run(name, func(t *testing.T) {
			plan := smallPlan()
			plan.Requests, plan.Timeout = 60, 5*time.Minute
			r := mustSimulate(t, plan, tt.backend)
			if got := r.limits.RPS; got < 0.7*tt.rate || got > tt.rate || !strings.Contains(r.Text(), "has a rate limit") {
				t.Errorf("suggested %v for a limit of %v a second", r.limits, tt.rate)
			}
			if failed, wasted := r.paced.requests.failures(), r.paced.attempts.failures(); failed+wasted > 0 {
				t.Errorf("%d requests and %d attempts failed through the node", failed, wasted)
			}
		})
	}
}

func TestClosedLimitIsReportedAsAGuess(t *testing.T) {
	r := mustSimulate(t, smallPlan(), limited(window(12, 24*time.Hour), 429, 0, 50*time.Millisecond))
	if r.limits.RPS != 0.18 || !strings.Contains(r.Text(), "rps is a guess") {
		t.Errorf("limits %v, want 0.9 of 12 a minute and a warning", r.limits)
	}
}

func TestOtherRejectionsAreNoRateLimit(t *testing.T) {
	var count int
	var running atomic.Int32
	for name, backend := range map[string]http.HandlerFunc{
		"every fifth fails": limited(func() bool { count++; return count%5 != 0 }, 503, 0, 50*time.Millisecond),
		"concurrency limit": func(w http.ResponseWriter, _ *http.Request) {
			defer running.Add(-1)
			if running.Add(1) > 5 {
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			time.Sleep(700 * time.Millisecond)
		},
	} {
		if r := mustSimulate(t, smallPlan(), backend); r.rateLimit.rps != 0 || r.limits.Auto {
			t.Errorf("%s: rate limit %v, limits %v", name, r.rateLimit, r.limits)
		}
	}
}

func TestGivenRateSkipsTheRateTest(t *testing.T) {
	plan := smallPlan()
	plan.Limits.RPS = 100
	received, allow := 0, window(5, time.Second)
	r := mustSimulate(t, plan, limited(func() bool { received++; return allow() }, 429, 0, 0))
	if want := 1 + len(r.direct.attempts) + len(r.paced.attempts); received != want || r.limits.RPS != 100 {
		t.Errorf("the backend got %d requests, want %d; limits %v", received, want, r.limits)
	}
	if r.paced.requests.failures() > 0 || r.paced.attempts.failures() == 0 {
		t.Error("want all requests to succeed through the node, and the node's own retries counted as wasted attempts")
	}
}

func TestChatServerThatQueuesGetsAuto(t *testing.T) {
	plan := smallPlan()
	plan.Requests, plan.ChatModel = 100, "small"
	var generated atomic.Int64
	slots := sync.OnceValue(func() chan struct{} { return make(chan struct{}, 4) }) // made inside the bubble
	r := mustSimulate(t, plan, func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodGet { // the node asks for metrics
			http.NotFound(w, req)
			return
		}
		var chat struct {
			Model     string `json:"model"`
			MaxTokens int    `json:"max_tokens"`
		}
		err := json.NewDecoder(req.Body).Decode(&chat)
		if err != nil || chat.Model != plan.ChatModel || req.Header.Get("Content-Type") != "application/json" {
			t.Errorf("request %+v with %v: error %v", chat, req.Header, err)
		}
		slots() <- struct{}{}
		ctxtime.Sleep(req.Context(), time.Duration(chat.MaxTokens)*20*time.Millisecond)
		<-slots()
		generated.Add(int64(chat.MaxTokens))
		fmt.Fprintf(w, `{"text": %q, "usage": {"completion_tokens": %d}}`, strings.Repeat("word ", 2000), chat.MaxTokens)
	})
	if !strings.HasSuffix(r.YAML(), "max_wait: 120, max_concurrent: auto}\n") || !strings.Contains(r.verdict().Headline, "small tenants") {
		t.Errorf("verdict %+v, file:\n%s", r.verdict(), r.YAML())
	}
	probe := int(generated.Load()) - r.direct.tokens() - r.paced.tokens()
	if r.direct.tokens() != r.paced.tokens() || probe < minChatTokens || probe > maxChatTokens {
		t.Errorf("counted %d and %d of %d tokens", r.direct.tokens(), r.paced.tokens(), generated.Load())
	}
}

func TestTokensDecideTheVerdict(t *testing.T) {
	of := func(succeeded, tokens int) *burst {
		s := make(spans, 20)
		for i := range succeeded {
			s[i] = span{outcome: outcomeOK, tokens: tokens}
		}
		return &burst{requests: s, attempts: s, tenants: []spans{s}}
	}
	for want, r := range map[string]Report{
		"Aquifer helped: more tokens were delivered.":        {direct: of(12, 10), paced: of(10, 50)},
		"Aquifer did not help: fewer tokens were delivered.": {direct: of(10, 50), paced: of(15, 10)},
		"Aquifer did not help.":                              {direct: of(20, 10), paced: of(20, 15)},
	} {
		r.plan = smallPlan()
		if got := r.verdict().Headline; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
