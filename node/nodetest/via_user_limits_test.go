package nodetest_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/users"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// limitedRoute adds r as the route "api" with limits for every user, and the route "plain" without any.
func limitedRoute(r node.Route, limits node.UserLimits) func(*node.Config) {
	r.LocalBatches, r.Users = true, &map[string]node.UserLimits{"*": limits}
	return func(c *node.Config) { c.Routes = map[string]node.Route{"api": r, "plain": {URL: "http://target.test"}} }
}

// playLimited runs a test on a route with a URL and on one with a backend. Each has four slots, and a call takes one second and three tokens.
func playLimited(t *testing.T, limits node.UserLimits, scene func(t *testing.T, s *stage)) {
	t.Helper()
	for name, r := range map[string]node.Route{"url": {URL: "http://target.test"}, "pool": {URLs: "http://target.test", MaxConcurrent: 4}} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				s.target.Answer(echoAfter(time.Second))
				scene(t, s)
			}, limitedRoute(r, limits), takes(1000, 4))
		})
	}
}

func (s *stage) userCall(route, user, model string, headers ...string) *viaCall {
	body := fmt.Sprintf(`{"model": %q, "max_tokens": 2, "messages": [{"role": "user", "content": "hi"}]}`, model)
	return s.startViaRequest(http.MethodPost, "/via/"+route+"/v1/chat/completions", body, append(headers, "X-Aqueduct-User-Id", user)...)
}

// echoUsing is echoAfter for a call of one second with the given tokens.
func echoUsing(tokens int) func(nodetest.Request) nodetest.Reply {
	return func(q nodetest.Request) nodetest.Reply {
		return echoAfter(time.Second)(q).Body(fmt.Sprintf(`{"echo": %s, "usage": {"completion_tokens": %d}}`, q.Body, tokens))
	}
}

func (s *stage) adasBatches() batchCaller {
	return s.batchCaller("/via/api/v1", "X-Aqueduct-User-Id", "ada")
}

func (c *viaCall) wantServedWithin(t *testing.T, limit time.Duration) {
	t.Helper()
	if c.want(t, http.StatusOK, ""); c.took > limit+100*time.Millisecond {
		t.Errorf("the call took %v, want at most %v", c.took, limit)
	}
}

// wantAtMostPosts leaves out the requests with which a pool checks its backend.
func (s *stage) wantAtMostPosts(limit int) {
	s.t.Helper()
	posts := slices.DeleteFunc(s.target.Requests(), func(r nodetest.Request) bool { return r.Method != http.MethodPost })
	if len(posts) > limit {
		s.t.Errorf("the target got %d calls, want at most %d", len(posts), limit)
	}
}

// wantAda checks the entry of GET /users for ada on the route "api".
func (s *stage) wantAda(waiting, running int, reason string) {
	s.t.Helper()
	got := okJSON[users.Report](s.t, s.batchCaller("").do("GET /users?user_id=ada&route=api", "")).Users
	if len(got) != 1 || got[0].Waiting != waiting || got[0].Running != running || got[0].WaitReason != reason {
		s.t.Errorf("got %+v, want %d waiting for %q and %d running", got, waiting, reason, running)
	}
}

func TestUserConcurrencySpansKeysModelsAndPriorities(t *testing.T) {
	playLimited(t, node.UserLimits{MaxConcurrent: new(2)}, func(t *testing.T, s *stage) {
		var calls []*viaCall
		for i := range 12 {
			priority := []string{"high", "normal", "low"}[i%3]
			calls = append(calls, s.userCall("api", "ada", fmt.Sprint("m", i%4), "X-Api-Key", fmt.Sprint(i%2), "X-Aqueduct-Priority", priority))
		}
		time.Sleep(100 * time.Millisecond)
		s.wantAda(10, 2, "user_max_concurrent")
		s.userCall("api", "bob", "m0", "X-Api-Key", "0").wantServedWithin(t, time.Second)
		s.userCall("plain", "ada", "m3", "X-Api-Key", "1", "X-Aqueduct-Priority", "low").wantServedWithin(t, time.Second)
		s.wantAda(6, 2, "user_max_concurrent")
		for _, c := range calls {
			c.wantServedWithin(t, 6*time.Second)
		}
	})
}

func TestUsersCallPassesTheirBatch(t *testing.T) {
	for reason, limits := range map[string]node.UserLimits{"user_max_concurrent": {MaxConcurrent: new(1)}, "user_tpm": {TPM: new(90.0)}} {
		playLimited(t, limits, func(t *testing.T, s *stage) {
			id := s.adasBatches().start(20)
			time.Sleep(5500 * time.Millisecond)
			if got := s.adasBatches().batch(id).Aquifer; got.Limit != reason {
				t.Errorf("the batch reports %+v, want %s", got, reason)
			}
			s.wantAtMostPosts(6)
			s.userCall("api", "ada", "other").wantServedWithin(t, 3*time.Second)
			s.userCall("api", "ada", "m", "X-Api-Key", "other").wantServedWithin(t, 5*time.Second)
			s.adasBatches().wantEchoes(id, 20)
		})
	}
}

func TestUsersCallForABusyModelKeepsItsTurn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(echoAfter(time.Second))
		s.Add(nodetest.NewServer(s.Net.Machine("busy.test"), "80")).Answer(echoAfter(730 * time.Millisecond))
		s.loadYAML(path, `routes: {api: {batches: local, users: {ada: {max_concurrent: 1}}, backends: [
  {url: "http://target.test", models: [m]}, {url: "http://busy.test", models: [busy], max_concurrent: 1}]}}`)
		id := s.adasBatches().start(20)
		time.Sleep(time.Second)
		for range 20 {
			defer s.userCall("api", "bob", "busy").wait()
		}
		s.userCall("api", "ada", "busy").wantServedWithin(t, 5*time.Second)
		s.adasBatches().wantEchoes(id, 20)
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestDailyTokensHoldUnderABurstAndARestart(t *testing.T) {
	playLimited(t, node.UserLimits{TokensPerDay: new(int64(3010))}, func(t *testing.T, s *stage) {
		unbounded := func(headers ...string) *viaCall { // without max_tokens, it does not fit the last ten tokens
			headers = append(headers, "X-Aqueduct-User-Id", "ada")
			return s.startViaRequest(http.MethodPost, "/via/api/v1/chat/completions", `{"model": "m"}`, headers...)
		}
		s.target.Answer(echoUsing(300))
		s.userCall("api", "ada", "m", "Idempotency-Key", "first").wait()
		var calls []*viaCall
		for range 20 {
			calls = append(calls, unbounded())
		}
		for _, c := range calls[:9] { // although each reserves more than it uses
			c.want(t, http.StatusOK, "")
		}
		for _, c := range calls[9:] {
			if c.want(t, http.StatusTooManyRequests, "tokens_per_day of 3010"); c.header.Get("X-Should-Retry") != "false" {
				t.Errorf("an SDK would retry: %v", c.header)
			}
		}
		id := s.adasBatches().start(3)
		time.Sleep(time.Second)
		s.node.KeepsWork = true
		s.node.Stop()
		s.node.Start()
		time.Sleep(5 * time.Second)
		unbounded("Prefer", "respond-async").want(t, http.StatusTooManyRequests, "user_tokens_per_day")
		s.userCall("api", "ada", "m", "Idempotency-Key", "first").want(t, http.StatusOK, "")
		s.wantAda(3, 0, "user_tokens_per_day")
		if got := s.adasBatches().batch(id).Aquifer; !strings.Contains(got.Waiting, "resets at") {
			t.Errorf("the batch reports %+v", got)
		}
		s.wantAtMostPosts(10)

		const day = 24 * time.Hour
		s.node.Stop() // a stopped node spends no real time on the rest of the day
		time.Sleep(time.Until(time.Now().Truncate(day).Add(day - 10*time.Second)))
		s.node.Start()
		time.Sleep(5 * time.Second)
		s.wantAtMostPosts(10)
		s.target.Answer(echoAfter(time.Second)) // wantEchoes checks the usage too
		s.adasBatches().wantEchoes(id, 3)
	})
}

func TestUserLimitsFollowAReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(echoAfter(time.Minute))
		reload := func(users string) {
			s.loadYAML(path, `routes: {api: {url: "http://target.test", max_wait: 10`+users+`}}`)
		}
		reload("")
		defer s.userCall("api", "ada", "m").wait()
		reload(", users: {ada: {max_concurrent: 1}}")
		s.userCall("api", "ada", "m").want(t, http.StatusTooManyRequests, "it waits for user_max_concurrent")
		defer s.userCall("api", "ada", "m").wait()
		defer s.userCall("api", "ada", "m").wait()
		reload(", users: {ada: {max_concurrent: 2}}")
		time.Sleep(100 * time.Millisecond)
		s.wantAda(1, 2, "user_max_concurrent")
		reload("")
		s.wantAda(0, 3, "")
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestUserLimitsHoldInACluster(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		r.target.Answer(echoAfter(time.Second))
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		for i := range 6 {
			r.node = r.nodes[i%3]
			r.userCall("api", "ada", "m", "X-Api-Key", fmt.Sprint(i), "Prefer", "respond-async").want(t, http.StatusAccepted, "")
		}
		time.Sleep(100 * time.Millisecond)
		for _, r.node = range r.nodes {
			r.wantAda(4, 2, "user_max_concurrent")
		}
		r.idle()
	}, limitedRoute(node.Route{URL: "http://target.test"}, node.UserLimits{MaxConcurrent: new(2)}), takes(1000, 10))
}

func TestDailyTokensHoldForABatchThatIsHandedOff(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		r.target.Answer(echoUsing(300))
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		r.adasBatches().start(10)
		for _, n := range r.nodes {
			time.Sleep(10 * time.Second)
			n.KeepsWork = true
			n.Stop()
			n.Start()
		}
		time.Sleep(10 * time.Second)
		r.wantAda(8, 0, "user_tokens_per_day")
		r.wantAtMostPosts(2)
	}, limitedRoute(node.Route{URL: "http://target.test"}, node.UserLimits{TokensPerDay: new(int64(600))}), takes(1000, 10))
}
