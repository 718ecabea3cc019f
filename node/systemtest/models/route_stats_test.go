package models_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const usageBody = `{"usage":{"prompt_tokens":30,"completion_tokens":12}}`

// fixedWindow accepts limit requests in each window. With stated, its responses have rate-limit headers.
func fixedWindow(limit int, window time.Duration, stated bool) func(nodetest.Request) nodetest.Reply {
	var mu sync.Mutex
	start, used := time.Now(), map[time.Duration]int{}
	return func(nodetest.Request) nodetest.Reply {
		mu.Lock()
		defer mu.Unlock()
		current := time.Since(start) / window
		reset := fmt.Sprint(math.Ceil((window - time.Since(start)%window).Seconds()))
		reply := nodetest.Status(429).Body(`{"error":{"message":"Rate limit reached"}}`).With("Retry-After", reset)
		if used[current] < limit {
			used[current]++
			reply = nodetest.Text("done").Late(100 * time.Millisecond)
		}
		if !stated {
			return reply
		}
		return reply.With("X-Ratelimit-Limit", fmt.Sprint(limit)).With("X-Ratelimit-Remaining", fmt.Sprint(limit-used[current])).
			With("X-Ratelimit-Reset-After", reset)
	}
}

func TestTimeToDrainIsTheRealOne(t *testing.T) {
	type answer = func(nodetest.Request) nodetest.Reply
	slow := func() answer {
		return func(nodetest.Request) nodetest.Reply { return nodetest.Text("done").Late(2 * time.Second) }
	}
	for name, c := range map[string]struct {
		target    func() answer
		edit      func(*node.Config)
		after     time.Duration
		limit     string
		perMinute float64
	}{
		"token bucket":      {func() answer { return tokenBucket(50, time.Second) }, fixture.DefaultRoute, 5 * time.Second, "quota", 50},
		"fixed window":      {func() answer { return fixedWindow(50, time.Minute, true) }, fixture.DefaultRoute, 5 * time.Second, "quota", 50},
		"window of 429s":    {func() answer { return fixedWindow(50, time.Minute, false) }, fixture.DefaultRoute, 70 * time.Second, "slowdown", 50},
		"short window":      {func() answer { return fixedWindow(2, time.Second, false) }, fixture.DefaultRoute, 20 * time.Second, "slowdown", 120},
		"configured rate":   {slow, fixture.Takes(1, 100), 5 * time.Second, "rps", 60},
		"concurrency limit": {slow, fixture.Takes(100, 4), 15 * time.Second, "max_concurrent", 120},
		"cost budget":       {slow, fixture.Metered(pace.Metering{CostPerMinute: 60}), 5 * time.Second, "cost_per_minute", 60},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(c.target())
				calls := s.Burst(203, "m")
				time.Sleep(c.after)
				target, key, asked := s.OnlyTarget(), s.RouteKeys("")[0], time.Now()
				for _, call := range calls {
					call.Wait()
				}
				took, b := time.Since(asked), target.Bottleneck
				t.Logf("%d waiting, %+v: predicted %d ms, took %v", key.Waiting, b, target.DrainMS, took)
				if b == nil || b.Limit != c.limit || math.Abs(b.RPS*60/c.perMinute-1) > 0.15 {
					t.Errorf("the bottleneck is %+v, want %s at %v a minute", b, c.limit, c.perMinute)
				}
				if math.Abs(float64(target.DrainMS)/float64(took.Milliseconds())-1) > 0.15 || key.DrainMS != target.DrainMS {
					t.Errorf("the target drains in %d ms and the key in %d ms, want about %v", target.DrainMS, key.DrainMS, took)
				}
				time.Sleep(time.Second)
				if idle := s.OnlyTarget(); idle.Bottleneck != nil || idle.DrainMS != 0 {
					t.Errorf("an idle target has the bottleneck %+v and drains in %d ms", idle.Bottleneck, idle.DrainMS)
				}
			}, fixture.Route(0), c.edit)
		})
	}
}

func TestRoutesCountCallsByKeyModelAndUser(t *testing.T) {
	for name, limits := range map[string]func(*node.Config){"learned limits": fixture.DefaultRoute, "no metering": fixture.Takes(100, 100)} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				replies := []nodetest.Reply{nodetest.Status(429).With("Retry-After", "2"), nodetest.Text(usageBody), nodetest.Text(usageBody), nodetest.Status(400)}
				s.Target.Answer(func(nodetest.Request) nodetest.Reply { return replies[len(s.Target.Requests())-1] })
				ask := func(user, model string) *fixture.ViaCall {
					return s.AskModel(model, "Authorization", "Bearer secret", "X-Aqueduct-User-ID", user)
				}
				first := ask("ada", "large")
				time.Sleep(time.Second)
				if k := s.RouteKeys("ada")[0]; k.Waiting != 1 || k.InFlight != 0 || k.Calls != 0 || k.Throttled != 1 {
					t.Errorf("while the call waits: %+v", k)
				}
				first.Want(t, 200, "usage")
				ask("bob", "large").Want(t, 200, "usage")
				ask("bob", "small").Want(t, 400, "")
				time.Sleep(time.Hour) // the counters outlast the learned limits
				for user, want := range map[string]string{
					"":      "large: 2 calls, 0 failed, 1 throttled, 60+24 tokens, 2s; small: 1 calls, 1 failed, 0 throttled, 0+0 tokens, 0s; ",
					"ada":   "large: 1 calls, 0 failed, 1 throttled, 30+12 tokens, 2s; ",
					"carol": "",
				} {
					var got string
					for _, k := range s.RouteKeys(user) {
						got += fmt.Sprintf("%s: %d calls, %d failed, %d throttled, %d+%d tokens, %ds; ",
							k.Model, k.Calls, k.Failed, k.Throttled, k.InputTokens, k.OutputTokens, (k.WaitP99MS+500)/1000)
						if len(k.Key) != 8 || k.Waiting != 0 || k.InFlight != 0 {
							t.Errorf("user %q: %+v", user, k)
						}
					}
					if got != want {
						t.Errorf("user %q:\n got %s\nwant %s", user, got, want)
					}
				}
			}, fixture.Route(0), limits)
		})
	}
}

func TestRoutesCountTheTokensOfAJoinedCallOnce(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Text(usageBody) })
		s.Send(http.MethodPost, "/targets/target.test/pause", nil, nil)
		calls := s.Burst(2, "m", "Idempotency-Key", "same")
		if k := s.RouteKeys("")[0]; k.Waiting != 2 || k.Bottleneck.Limit != "paused" {
			t.Errorf("while paused: %+v", k)
		}
		s.Send(http.MethodPost, "/targets/target.test/resume", nil, nil)
		fixture.WantAll(t, calls, 200, "usage", time.Second)
		time.Sleep(time.Second)
		if k := s.RouteKeys("")[0]; k.Calls != 2 || k.InputTokens != 30 || k.InFlight != 0 {
			t.Errorf("got %+v, want 2 calls and the tokens of one", k)
		}
	}, fixture.DefaultRoute)
}

func TestRoutesDoNotCountARelayed429AsAbsorbed(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Status(429).With("Retry-After", "3000") })
		s.AskModel("m").Want(t, 429, "")
		if k := s.RouteKeys("")[0]; k.Calls != 1 || k.Failed != 1 || k.Throttled != 0 {
			t.Errorf("got %+v, want one failed call", k)
		}
	}, fixture.DefaultRoute)
}

func TestJobShowsTheTextOfACompressedResult(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for text, want := range map[string]int{usageBody: len(usageBody), strings.Repeat("a", 3<<20): 1 << 20, "\xff\xfe binary": 0} {
			var packed bytes.Buffer
			w := gzip.NewWriter(&packed)
			if _, err := w.Write([]byte(text)); err != nil || w.Close() != nil {
				t.Fatal(err)
			}
			s.Target.Answer(func(nodetest.Request) nodetest.Reply {
				return nodetest.Text(packed.String()).With("Content-Encoding", "gzip").Late(time.Second)
			})
			id := s.AskModel("m", "Accept-Encoding", "gzip").ID()
			time.Sleep(time.Second)
			j := s.Get(id)
			if stored, err := j.Result.Bytes(); err != nil || !bytes.Equal(stored, packed.Bytes()) {
				t.Errorf("the body is not the target's: %v", err)
			}
			if got := j.Result; got.DecodedBody != text[:want] || got.DecodedTruncated != (want == 1<<20) {
				t.Errorf("decoded %d bytes, truncated %v; want %d", len(got.DecodedBody), got.DecodedTruncated, want)
			}
			var page struct{ Jobs []client.Job }
			if s.GetJSON("/jobs?limit=1", &page); page.Jobs[0].ResponseStatus != 200 || *page.Jobs[0].DurationMS/100 != 10 {
				t.Errorf("the list shows %+v, want status 200 after a second", page.Jobs[0])
			}
		}
	}, fixture.DefaultRoute)
}
