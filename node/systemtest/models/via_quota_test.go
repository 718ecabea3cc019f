package models_test

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// tokenBucket responds as OpenAI does with a limit of requests a minute. An accepted call takes the given time.
func tokenBucket(limit float64, took time.Duration) func(nodetest.Request) nodetest.Reply {
	var mu sync.Mutex
	var used float64
	var updated time.Time
	return func(nodetest.Request) nodetest.Reply {
		mu.Lock()
		defer mu.Unlock()
		used, updated = max(used-time.Since(updated).Minutes()*limit, 0), time.Now()
		reply := nodetest.Text("done").Late(took)
		if missing := used + 1 - limit; missing > 1e-6 {
			reply = nodetest.Status(429).Body(`{"error":{"message":"Rate limit reached"}}`).With("Retry-After", fmt.Sprint(math.Ceil(missing/limit*60)))
		} else {
			used++
		}
		return reply.With("X-Ratelimit-Limit-Requests", fmt.Sprint(limit)).With("X-Ratelimit-Remaining-Requests", fmt.Sprint(int(limit-used))).
			With("X-Ratelimit-Reset-Requests", fmt.Sprintf("%.3fs", used/limit*60))
	}
}

// gitHub responds with an hourly limit, of which the given number of requests remain for each first segment of the path.
func gitHub(remaining map[string]int) func(nodetest.Request) nodetest.Reply {
	var mu sync.Mutex
	reset := fmt.Sprint(time.Now().Add(50 * time.Minute).Unix())
	return func(r nodetest.Request) nodetest.Reply {
		mu.Lock()
		defer mu.Unlock()
		resource, reply := strings.Split(r.Path, "/")[2], nodetest.Status(403).Body(`{"message":"API rate limit exceeded"}`)
		if remaining[resource] > 0 {
			remaining[resource]--
			reply = nodetest.Text("done").Late(100 * time.Millisecond)
		}
		return reply.With("X-Ratelimit-Limit", "5000").With("X-Ratelimit-Remaining", fmt.Sprint(remaining[resource])).With("X-Ratelimit-Reset", reset)
	}
}

func getAll(s *fixture.Stage, n int, path string) (calls []*fixture.ViaCall) {
	for range n {
		calls = append(calls, s.StartViaRequest(http.MethodGet, "/via/api"+path, ""))
	}
	return calls
}

func TestViaSpendsTheLastOfAQuotaAtOnce(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(gitHub(map[string]int{"repos": 100}))
		for _, n := range []int{40, 60} {
			fixture.WantAll(t, getAll(s, n, "/repos/a/b"), 200, "done", 110*time.Millisecond)
		}
		fixture.WantAll(t, getAll(s, 3, "/repos/a/b"), 403, "API rate limit exceeded", 10*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaKeepsTheLimitsOfSearchAndOtherPathsApart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(gitHub(map[string]int{"repos": 100}))
		fixture.WantAll(t, getAll(s, 2, "/search/code?q=a"), 403, "API rate limit exceeded", time.Second)
		fixture.WantAll(t, getAll(s, 2, "/repos/a/b"), 200, "done", 110*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaDoesNotSlowTheCallsOfANewKey(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(tokenBucket(60, 30*time.Second))
		fixture.WantAll(t, s.Burst(60, "m"), 200, "done", 30*time.Second+10*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaRejectsAtOnceWhatALearnedLimitCannotServeInTime(t *testing.T) {
	for _, took := range []time.Duration{time.Second, 30 * time.Second} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Answer(tokenBucket(50, took))
			var succeeded, late int
			for _, c := range s.Burst(400, "m") {
				if c.Wait().Status == 200 {
					succeeded++
				} else if c.Want(t, 429, ""); c.Took > 2*time.Second {
					late++
				}
			}
			// The bucket holds 50 calls and gains 250 within max_wait. The node keeps a margin of 1 %.
			if rejections := len(s.Target.Requests()) - succeeded; succeeded < 296 || late > 0 || rejections > 5 {
				t.Errorf("calls of %v: %d succeeded, %d were rejected late, and the target rejected %d", took, succeeded, late, rejections)
			}
		}, fixture.DefaultRoute)
	}
}

// rejectWhile makes the target reject the requests that match, with the rest of a wait that starts now.
func rejectWhile(s *fixture.Stage, wait time.Duration, matches func(nodetest.Request) bool) {
	until := time.Now().Add(wait)
	s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
		if left := time.Until(until); left > 0 && matches(r) {
			return nodetest.Status(429).With("Retry-After", fmt.Sprint(math.Ceil(left.Seconds()))).Body("used up")
		}
		return nodetest.Text("done")
	})
}

func TestViaWaitAppliesOnlyToItsKeyAndModel(t *testing.T) {
	for name, limits := range map[string]func(*node.Config){"learned limits": fixture.DefaultRoute, "plain limits": fixture.Takes(1000, 10)} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				rejectWhile(s, 100*time.Second, func(r nodetest.Request) bool { return r.Header.Get("Blocked") != "" })
				blocked := s.Burst(100, "large", "Blocked", "1") // more than a tenant queue keeps in memory
				fixture.WantAll(t, []*fixture.ViaCall{
					s.AskModel("small"), s.AskModel("large", "X-Api-Key", "other"), s.AskModel("large", "Xi-Api-Key", "other"),
					s.AskModel("large", "Cookie", "other"), s.AskModel("large", "OpenAI-Project", "other"),
					s.StartViaRequest(http.MethodPost, "/via/api/chat?access_token=other", `{"model":"large"}`),
					s.StartViaRequest(http.MethodPost, "/via/api/models/flash:generateContent", `{}`),
				}, 200, "done", 10*time.Millisecond)
				time.Sleep(90 * time.Second)
				if got := len(s.Target.Requests()) - 7; got > 3 {
					t.Errorf("the target rejected %d calls", got)
				}
				fixture.WantAll(t, blocked, 200, "done", 102*time.Second)
			}, fixture.Route(0), limits)
		})
	}
}

func TestViaLetsTheTargetRejectWhatCannotWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		rejectWhile(s, 30*time.Minute, func(r nodetest.Request) bool { return strings.Contains(string(r.Body), "large") })
		fixture.WantAll(t, s.Burst(10, "large"), 429, "used up", 10*time.Millisecond)
		fixture.WantAll(t, s.Burst(3, "small"), 200, "done", 10*time.Millisecond)
		s.Target.Reply(nodetest.Text("done")) // the account was upgraded
		fixture.WantAll(t, s.Burst(10, "large"), 200, "done", 100*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaSmallCallsPassLargeOnesThatDoNotFit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		rejectWhile(s, 40*time.Second, func(r nodetest.Request) bool { return len(r.Body) > 1000 })
		var large []*fixture.ViaCall
		for range 5 {
			large = append(large, s.StartViaRequest(http.MethodPost, "/via/api/chat", `{"model":"m","input":"`+strings.Repeat("word ", 20_000)+`"}`))
		}
		fixture.WantAll(t, s.Burst(10, "m"), 200, "done", 10*time.Millisecond)
		fixture.WantAll(t, large, 200, "done", 41*time.Second)
	}, fixture.DefaultRoute)
}

func TestViaSporadicRejectionsDelayOnlyTheirOwnCalls(t *testing.T) {
	for name, tt := range map[string]struct {
		reply nodetest.Reply
		share int64 // of ten calls
	}{
		"529":             {nodetest.Status(529), 5},
		"429 with a wait": {nodetest.Status(429).With("Retry-After", "5"), 2},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			var n atomic.Int64
			s.Target.Answer(func(nodetest.Request) nodetest.Reply {
				if n := n.Add(1); n <= 100 && n%10 < tt.share {
					return tt.reply
				}
				return nodetest.Text("done").Late(time.Second)
			})
			var undelayed int64
			for _, c := range s.Burst(100, "m") {
				if c.Want(t, 200, "done").Took < 1010*time.Millisecond {
					undelayed++
				}
			}
			if undelayed != 100-10*tt.share {
				t.Errorf("%s: %d calls were not delayed", name, undelayed)
			}
		}, fixture.DefaultRoute)
	}
}

func TestViaCallOvertakesItsTenantsQueuedJobs(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		fixture.WantAll(t, s.Burst(50, "m", "Prefer", "respond-async"), 202, "", time.Second)
		fixture.WantAll(t, s.Burst(3, "m"), 200, "", 10*time.Millisecond)
		time.Sleep(time.Minute)
		s.WantTargetRequests(53)
	}, fixture.DefaultRoute)
}

func TestViaIsNotSlowedByServerErrors(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(503).Body("down"))
		for range 50 {
			fixture.WantAll(t, s.Burst(1, "m"), 503, "down", 10*time.Millisecond)
		}
	}, fixture.DefaultRoute)
}
