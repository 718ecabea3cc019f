package models_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/api/users"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// limitedRoute adds r as the route "api" with limits for every user, and the route "plain" without any.
func limitedRoute(r node.Route, limits node.UserLimits) func(*node.Config) {
	r.LocalBatches, r.Users = true, map[string]node.UserLimits{"*": limits}
	return func(c *node.Config) { c.Routes = map[string]node.Route{"api": r, "plain": {URL: "http://target.test"}} }
}

// playLimited runs a test on a route with a URL and on one with a backend. Each has four slots, and a call takes one second and three tokens.
func playLimited(t *testing.T, limits node.UserLimits, scene func(t *testing.T, s *fixture.Stage)) {
	t.Helper()
	for name, r := range map[string]node.Route{"url": {URL: "http://target.test"}, "pool": {URLs: "http://target.test", MaxConcurrent: 4}} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Answer(fixture.EchoAfter(time.Second))
				scene(t, s)
			}, limitedRoute(r, limits), fixture.Takes(1000, 4))
		})
	}
}

func userCall(s *fixture.Stage, route, user, model string, headers ...string) *fixture.ViaCall {
	body := fmt.Sprintf(`{"model": %q, "max_tokens": 2, "messages": [{"role": "user", "content": "hi"}]}`, model)
	return s.StartViaRequest(http.MethodPost, "/via/"+route+"/v1/chat/completions", body, append(headers, "X-Aqueduct-User-Id", user)...)
}

// echoUsing is EchoAfter for a call of one second with the given tokens.
func echoUsing(tokens int) func(nodetest.Request) nodetest.Reply {
	return func(q nodetest.Request) nodetest.Reply {
		return fixture.EchoAfter(time.Second)(q).Body(fmt.Sprintf(`{"echo": %s, "usage": {"completion_tokens": %d}}`, q.Body, tokens))
	}
}

func adasBatches(s *fixture.Stage) fixture.BatchCaller {
	return s.BatchCaller("/via/api/v1", "X-Aqueduct-User-Id", "ada")
}

// wantAtMostPosts leaves out the requests with which a pool checks its backend.
func wantAtMostPosts(s *fixture.Stage, limit int) {
	s.T.Helper()
	posts := slices.DeleteFunc(s.Target.Requests(), func(r nodetest.Request) bool { return r.Method != http.MethodPost })
	if len(posts) > limit {
		s.T.Errorf("the target got %d calls, want at most %d", len(posts), limit)
	}
}

// wantAda checks the entry of GET /users for ada on the route "api".
func wantAda(s *fixture.Stage, waiting, running int, reason string) {
	s.T.Helper()
	got := fixture.OKJSON[users.Report](s.T, s.BatchCaller("").Do("GET /users?user_id=ada&route=api", "")).Users
	if len(got) != 1 || got[0].Waiting != waiting || got[0].Running != running || got[0].WaitReason != reason {
		s.T.Errorf("got %+v, want %d waiting for %q and %d running", got, waiting, reason, running)
	}
}

func TestUserConcurrencySpansKeysModelsAndPriorities(t *testing.T) {
	playLimited(t, node.UserLimits{MaxConcurrent: new(2)}, func(t *testing.T, s *fixture.Stage) {
		var calls []*fixture.ViaCall
		for i := range 12 {
			priority := []string{"high", "normal", "low"}[i%3]
			calls = append(calls, userCall(s, "api", "ada", fmt.Sprint("m", i%4), "X-Api-Key", fmt.Sprint(i%2), "X-Aqueduct-Priority", priority))
		}
		time.Sleep(100 * time.Millisecond)
		wantAda(s, 10, 2, "user_max_concurrent")
		userCall(s, "api", "bob", "m0", "X-Api-Key", "0").WantServedWithin(t, time.Second)
		userCall(s, "plain", "ada", "m3", "X-Api-Key", "1", "X-Aqueduct-Priority", "low").WantServedWithin(t, time.Second)
		wantAda(s, 6, 2, "user_max_concurrent")
		for _, c := range calls {
			c.WantServedWithin(t, 6*time.Second)
		}
	})
}

func TestUsersCallPassesTheirBatch(t *testing.T) {
	for reason, limits := range map[string]node.UserLimits{"user_max_concurrent": {MaxConcurrent: new(1)}, "user_tpm": {TPM: new(90.0)}} {
		playLimited(t, limits, func(t *testing.T, s *fixture.Stage) {
			id := adasBatches(s).Start(20)
			time.Sleep(5500 * time.Millisecond)
			if got := adasBatches(s).Batch(id).Aquifer; got.Limit != reason {
				t.Errorf("the batch reports %+v, want %s", got, reason)
			}
			wantAtMostPosts(s, 6)
			userCall(s, "api", "ada", "other").WantServedWithin(t, 3*time.Second)
			userCall(s, "api", "ada", "m", "X-Api-Key", "other").WantServedWithin(t, 5*time.Second)
			adasBatches(s).WantEchoes(id, 20)
		})
	}
}

func TestUsersCallForABusyModelKeepsItsTurn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(time.Second))
		s.Add(nodetest.NewServer(s.Net.Machine("busy.test"), "80")).Answer(fixture.EchoAfter(730 * time.Millisecond))
		s.LoadYAML(path, `routes: {api: {batches: local, users: {ada: {max_concurrent: 1}}, backends: [
  {url: "http://target.test", models: [m]}, {url: "http://busy.test", models: [busy], max_concurrent: 1}]}}`)
		id := adasBatches(s).Start(20)
		time.Sleep(time.Second)
		for range 20 {
			defer userCall(s, "api", "bob", "busy").Wait()
		}
		userCall(s, "api", "ada", "busy").WantServedWithin(t, 5*time.Second)
		adasBatches(s).WantEchoes(id, 20)
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestDailyTokensHoldUnderABurstAndARestart(t *testing.T) {
	playLimited(t, node.UserLimits{TokensPerDay: new(int64(3010))}, func(t *testing.T, s *fixture.Stage) {
		unbounded := func(headers ...string) *fixture.ViaCall { // without max_tokens, it does not fit the last ten tokens
			headers = append(headers, "X-Aqueduct-User-Id", "ada")
			return s.StartViaRequest(http.MethodPost, "/via/api/v1/chat/completions", `{"model": "m"}`, headers...)
		}
		s.Target.Answer(echoUsing(300))
		userCall(s, "api", "ada", "m", "Idempotency-Key", "first").Wait()
		var calls []*fixture.ViaCall
		for range 20 {
			calls = append(calls, unbounded())
		}
		for _, c := range calls[:9] { // although each reserves more than it uses
			c.Want(t, http.StatusOK, "")
		}
		for _, c := range calls[9:] {
			if c.Want(t, http.StatusTooManyRequests, "tokens_per_day of 3010"); c.Header.Get("X-Should-Retry") != "false" {
				t.Errorf("an SDK would retry: %v", c.Header)
			}
		}
		id := adasBatches(s).Start(3)
		time.Sleep(time.Second)
		s.Node.KeepsWork = true
		s.Node.Stop()
		s.Node.Start()
		time.Sleep(5 * time.Second)
		unbounded("Prefer", "respond-async").Want(t, http.StatusTooManyRequests, "user_tokens_per_day")
		userCall(s, "api", "ada", "m", "Idempotency-Key", "first").Want(t, http.StatusOK, "")
		wantAda(s, 3, 0, "user_tokens_per_day")
		if got := adasBatches(s).Batch(id).Aquifer; !strings.Contains(got.Waiting, "resets at") {
			t.Errorf("the batch reports %+v", got)
		}
		wantAtMostPosts(s, 10)

		const day = 24 * time.Hour
		s.Node.Stop() // a stopped node spends no real time on the rest of the day
		time.Sleep(time.Until(time.Now().Truncate(day).Add(day - 10*time.Second)))
		s.Node.Start()
		time.Sleep(5 * time.Second)
		wantAtMostPosts(s, 10)
		s.Target.Answer(fixture.EchoAfter(time.Second)) // WantEchoes checks the usage too
		adasBatches(s).WantEchoes(id, 3)
	})
}

func TestUserLimitsFollowAReload(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(fixture.EchoAfter(time.Minute))
		reload := func(users string) {
			s.LoadYAML(path, `routes: {api: {url: "http://target.test", max_wait: 10`+users+`}}`)
		}
		reload("")
		defer userCall(s, "api", "ada", "m").Wait()
		reload(", users: {ada: {max_concurrent: 1}}")
		userCall(s, "api", "ada", "m").Want(t, http.StatusTooManyRequests, "it waits for user_max_concurrent")
		defer userCall(s, "api", "ada", "m").Wait()
		defer userCall(s, "api", "ada", "m").Wait()
		reload(", users: {ada: {max_concurrent: 2}}")
		time.Sleep(100 * time.Millisecond)
		wantAda(s, 1, 2, "user_max_concurrent")
		reload("")
		wantAda(s, 0, 3, "")
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestUserLimitsHoldInACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(fixture.EchoAfter(time.Second))
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		for i := range 6 {
			r.Node = r.Nodes[i%3]
			userCall(r.Stage, "api", "ada", "m", "X-Api-Key", fmt.Sprint(i), "Prefer", "respond-async").Want(t, http.StatusAccepted, "")
		}
		time.Sleep(100 * time.Millisecond)
		for _, r.Node = range r.Nodes {
			wantAda(r.Stage, 4, 2, "user_max_concurrent")
		}
		r.Idle()
	}, limitedRoute(node.Route{URL: "http://target.test"}, node.UserLimits{MaxConcurrent: new(2)}), fixture.Takes(1000, 10))
}

func TestDailyTokensHoldForABatchThatIsHandedOff(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Answer(echoUsing(300))
		time.Sleep(10 * time.Second) // until the nodes have counted each other
		adasBatches(r.Stage).Start(10)
		for _, n := range r.Nodes {
			time.Sleep(10 * time.Second)
			n.KeepsWork = true
			n.Stop()
			n.Start()
		}
		time.Sleep(10 * time.Second)
		wantAda(r.Stage, 8, 0, "user_tokens_per_day")
		wantAtMostPosts(r.Stage, 2)
	}, limitedRoute(node.Route{URL: "http://target.test"}, node.UserLimits{TokensPerDay: new(int64(600))}), fixture.Takes(1000, 10))
}
