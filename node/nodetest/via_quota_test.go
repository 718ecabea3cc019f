package nodetest_test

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
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// defaultRoute adds the route "api" with the limits that a route without settings gets.
func defaultRoute(c *node.Config) {
	route(0)(c)
	takes(10_000, 4096)(c)
	metered(pace.Metering{LearnLimits: true, StartRPS: 10})(c)
}

// burst starts n calls for a model, a millisecond apart.
func (s *stage) burst(n int, model string, headers ...string) (calls []*viaCall) {
	for range n {
		calls = append(calls, s.askModel(model, headers...))
	}
	return calls
}

// wantAll checks the responses to calls, and that none took longer than within.
func wantAll(t *testing.T, calls []*viaCall, status int, text string, within time.Duration) {
	t.Helper()
	for i, c := range calls {
		if c.want(t, status, text); c.took > within || t.Failed() {
			t.Fatalf("call %d took %v, want at most %v", i, c.took, within)
		}
	}
}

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

func (s *stage) getAll(n int, path string) (calls []*viaCall) {
	for range n {
		calls = append(calls, s.startViaRequest(http.MethodGet, "/via/api"+path, ""))
	}
	return calls
}

func TestViaSpendsTheLastOfAQuotaAtOnce(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(gitHub(map[string]int{"repos": 100}))
		for _, n := range []int{40, 60} {
			wantAll(t, s.getAll(n, "/repos/a/b"), 200, "done", 110*time.Millisecond)
		}
		wantAll(t, s.getAll(3, "/repos/a/b"), 403, "API rate limit exceeded", 10*time.Millisecond)
	}, defaultRoute)
}

func TestViaKeepsTheLimitsOfSearchAndOtherPathsApart(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(gitHub(map[string]int{"repos": 100}))
		wantAll(t, s.getAll(2, "/search/code?q=a"), 403, "API rate limit exceeded", time.Second)
		wantAll(t, s.getAll(2, "/repos/a/b"), 200, "done", 110*time.Millisecond)
	}, defaultRoute)
}

func TestViaDoesNotSlowTheCallsOfANewKey(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(tokenBucket(60, 30*time.Second))
		wantAll(t, s.burst(60, "m"), 200, "done", 30*time.Second+10*time.Millisecond)
	}, defaultRoute)
}

func TestViaRejectsAtOnceWhatALearnedLimitCannotServeInTime(t *testing.T) {
	for _, took := range []time.Duration{time.Second, 30 * time.Second} {
		play(t, func(t *testing.T, s *stage) {
			s.target.Answer(tokenBucket(50, took))
			var succeeded, late int
			for _, c := range s.burst(400, "m") {
				if c.wait().status == 200 {
					succeeded++
				} else if c.want(t, 429, ""); c.took > 2*time.Second {
					late++
				}
			}
			// The bucket holds 50 calls and gains 250 within max_wait. The node keeps a margin of 1 %.
			if rejections := len(s.target.Requests()) - succeeded; succeeded < 296 || late > 0 || rejections > 5 {
				t.Errorf("calls of %v: %d succeeded, %d were rejected late, and the target rejected %d", took, succeeded, late, rejections)
			}
		}, defaultRoute)
	}
}

// rejectWhile makes the target reject the requests that match, with the rest of a wait that starts now.
func (s *stage) rejectWhile(wait time.Duration, matches func(nodetest.Request) bool) {
	until := time.Now().Add(wait)
	s.target.Answer(func(r nodetest.Request) nodetest.Reply {
		if left := time.Until(until); left > 0 && matches(r) {
			return nodetest.Status(429).With("Retry-After", fmt.Sprint(math.Ceil(left.Seconds()))).Body("used up")
		}
		return nodetest.Text("done")
	})
}

func TestViaWaitAppliesOnlyToItsKeyAndModel(t *testing.T) {
	for name, limits := range map[string]func(*node.Config){"learned limits": defaultRoute, "plain limits": takes(1000, 10)} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.rejectWhile(100*time.Second, func(r nodetest.Request) bool { return r.Header.Get("Blocked") != "" })
				blocked := s.burst(100, "large", "Blocked", "1") // more than a tenant queue keeps in memory
				wantAll(t, []*viaCall{
					s.askModel("small"), s.askModel("large", "X-Api-Key", "other"), s.askModel("large", "Xi-Api-Key", "other"),
					s.askModel("large", "Cookie", "other"), s.askModel("large", "OpenAI-Project", "other"),
					s.startViaRequest(http.MethodPost, "/via/api/chat?access_token=other", `{"model":"large"}`),
					s.startViaRequest(http.MethodPost, "/via/api/models/flash:generateContent", `{}`),
				}, 200, "done", 10*time.Millisecond)
				time.Sleep(90 * time.Second)
				if got := len(s.target.Requests()) - 7; got > 3 {
					t.Errorf("the target rejected %d calls", got)
				}
				wantAll(t, blocked, 200, "done", 102*time.Second)
			}, route(0), limits)
		})
	}
}

func TestViaLetsTheTargetRejectWhatCannotWait(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.rejectWhile(30*time.Minute, func(r nodetest.Request) bool { return strings.Contains(string(r.Body), "large") })
		wantAll(t, s.burst(10, "large"), 429, "used up", 10*time.Millisecond)
		wantAll(t, s.burst(3, "small"), 200, "done", 10*time.Millisecond)
		s.target.Reply(nodetest.Text("done")) // the account was upgraded
		wantAll(t, s.burst(10, "large"), 200, "done", 100*time.Millisecond)
	}, defaultRoute)
}

func TestViaSmallCallsPassLargeOnesThatDoNotFit(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.rejectWhile(40*time.Second, func(r nodetest.Request) bool { return len(r.Body) > 1000 })
		var large []*viaCall
		for range 5 {
			large = append(large, s.startViaRequest(http.MethodPost, "/via/api/chat", `{"model":"m","input":"`+strings.Repeat("word ", 20_000)+`"}`))
		}
		wantAll(t, s.burst(10, "m"), 200, "done", 10*time.Millisecond)
		wantAll(t, large, 200, "done", 41*time.Second)
	}, defaultRoute)
}

func TestViaSporadicRejectionsDelayOnlyTheirOwnCalls(t *testing.T) {
	for name, tt := range map[string]struct {
		reply nodetest.Reply
		share int64 // of ten calls
	}{
		"529":             {nodetest.Status(529), 5},
		"429 with a wait": {nodetest.Status(429).With("Retry-After", "5"), 2},
	} {
		play(t, func(t *testing.T, s *stage) {
			var n atomic.Int64
			s.target.Answer(func(nodetest.Request) nodetest.Reply {
				if n := n.Add(1); n <= 100 && n%10 < tt.share {
					return tt.reply
				}
				return nodetest.Text("done").Late(time.Second)
			})
			var undelayed int64
			for _, c := range s.burst(100, "m") {
				if c.want(t, 200, "done").took < 1010*time.Millisecond {
					undelayed++
				}
			}
			if undelayed != 100-10*tt.share {
				t.Errorf("%s: %d calls were not delayed", name, undelayed)
			}
		}, defaultRoute)
	}
}

func TestViaCallOvertakesItsTenantsQueuedJobs(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		wantAll(t, s.burst(50, "m", "Prefer", "respond-async"), 202, "", time.Second)
		wantAll(t, s.burst(3, "m"), 200, "", 10*time.Millisecond)
		time.Sleep(time.Minute)
		s.wantTargetRequests(53)
	}, defaultRoute)
}

func TestViaIsNotSlowedByServerErrors(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(503).Body("down"))
		for range 50 {
			wantAll(t, s.burst(1, "m"), 503, "down", 10*time.Millisecond)
		}
	}, defaultRoute)
}
