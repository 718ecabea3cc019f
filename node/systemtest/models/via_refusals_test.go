package models_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

type refuser = func(nodetest.Request) (nodetest.Reply, bool)

func keyedBackends(n int) func(*node.Config) {
	var backends []node.Backend
	for i := range n {
		backends = append(backends, node.Backend{URL: fmt.Sprintf("http://k%d.test", i), APIKey: node.Secret(fmt.Sprint("key-", i))})
	}
	return fixture.RouteWith(backends...)
}

// refusesIf refuses the requests that pass a test, and leaves the others to next, which may be nil.
func refusesIf(test func(body string) bool, refusal nodetest.Reply, next refuser) refuser {
	return func(r nodetest.Request) (nodetest.Reply, bool) {
		switch {
		case test(string(r.Body)):
			return refusal, true
		case next != nil:
			return next(r)
		}
		return nodetest.Status(200), false
	}
}

func anyBody(string) bool { return true }

func longBody(body string) bool { return len(body) > 16_000 }

func errorReply(status int, code, message string) nodetest.Reply {
	return nodetest.Status(status).Body(fmt.Sprintf(`{"error":{"code":%q,"message":%q}}`, code, message))
}

func startPrompt(s *fixture.Stage, user, prompt string) *fixture.ViaCall {
	body := fmt.Sprintf(`{"model":"m","max_tokens":100,"prompt":%q}`, prompt)
	return s.StartViaRequest(http.MethodPost, "/via/api/v1/completions", body, "X-Aqueduct-User-ID", user)
}

func TestViaAvoidsAKeyThatRefusesForAnUnknownReason(t *testing.T) {
	for _, refusal := range []nodetest.Reply{
		errorReply(400, "Arrearage", "Access denied, please make sure your account is in good standing."),
		errorReply(403, "", "Your newly created team doesn't have any credits yet."),
		errorReply(402, "", "Insufficient Balance"),
		nodetest.Status(403).Body("<html>Forbidden</html>").With("Content-Type", "text/html"),
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			dead := startModelServer(s, "k0.test", 0, refusesIf(anyBody, refusal, nil))
			startModelServer(s, "k1.test", time.Second, limitedBy(perMinute(120)))
			fixture.WantAllServed(t, s.StartChats(200, "m"))
			if member := fixture.PoolAt(t, s.Node).Members[0]; dead.refused.Load() > 15 || !member.Failing {
				t.Errorf("the backend refused %d calls, and is %+v", dead.refused.Load(), member)
			}
		}, keyedBackends(2))
	}
}

func TestViaSendsALargeCallToABackendThatFits(t *testing.T) {
	for _, refusal := range []nodetest.Reply{
		errorReply(400, "", "This model's maximum context length is 4096 tokens."),
		errorReply(429, "rate_limit_exceeded", "Request too large for m in organization o"),
		errorReply(402, "", "This request requires more credits, or fewer max_tokens."),
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			small := startModelServer(s, "k0.test", time.Second, refusesIf(longBody, refusal, nil))
			startModelServer(s, "k1.test", time.Second, nil)
			var calls []*fixture.ViaCall
			for i := range 60 {
				calls = append(calls, startPrompt(s, "ada", fmt.Sprint(i, strings.Repeat("word ", 5000))), startPrompt(s, "ada", fmt.Sprint(i)))
				time.Sleep(300 * time.Millisecond)
			}
			fixture.WantAllServed(t, calls)
			if member := fixture.PoolAt(t, s.Node).Members[0]; small.served.Load() < 20 || small.refused.Load() > 8 || member.Failing {
				t.Errorf("the small backend served %d and refused %d calls, and is %+v", small.served.Load(), small.refused.Load(), member)
			}
		}, keyedBackends(2))
	}
}

func TestViaSpendsAtMostTwoAttemptsOnAMistake(t *testing.T) {
	for name, tt := range map[string]struct {
		refusal nodetest.Reply
		want    int64
	}{
		"parameter": {errorReply(400, "invalid_value", "temperature must be at most 2"), 2},
		"content":   {errorReply(400, "content_filter", "The prompt was filtered."), 1},
		"usage":     {nodetest.Status(400).Body(`{"error":{"message":"no"},"usage":{"prompt_tokens":9,"completion_tokens":3}}`), 1},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			var servers []*modelServer
			for i := range 4 {
				servers = append(servers, startModelServer(s, fmt.Sprintf("k%d.test", i), 0, refusesIf(anyBody, tt.refusal, nil)))
			}
			for range 10 {
				startPrompt(s, "ada", "wrong").Want(t, 400, "error")
			}
			var attempts int64
			for i, server := range servers {
				attempts += server.refused.Load()
				if fixture.PoolAt(t, s.Node).Members[i].Failing {
					t.Errorf("%s: backend %d is unhealthy", name, i)
				}
			}
			if attempts != 10*tt.want {
				t.Errorf("%s: 10 calls took %d attempts, want %d each", name, attempts, tt.want)
			}
		}, keyedBackends(4))
	}
}

func TestViaKeepsABackendForOthersThatRefusesOneUser(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		hasImage := func(body string) bool { return strings.Contains(body, "image") }
		plain := startModelServer(s, "k0.test", time.Second, refusesIf(hasImage, errorReply(400, "", "images are not supported"), nil))
		startModelServer(s, "k1.test", time.Second, nil)
		var calls []*fixture.ViaCall
		for i := range 60 {
			calls = append(calls, startPrompt(s, "bob", fmt.Sprint(i, " text")))
			for range 5 {
				calls = append(calls, startPrompt(s, "ada", fmt.Sprint(len(calls), " image")))
			}
			time.Sleep(500 * time.Millisecond)
			if i > 10 && fixture.PoolAt(t, s.Node).Members[0].Failing {
				t.Fatalf("one user has made the backend unhealthy in round %d", i)
			}
		}
		if fixture.WantAllServed(t, calls); plain.served.Load() < 20 {
			t.Errorf("the backend served %d of the other user's 60 calls", plain.served.Load())
		}
	}, keyedBackends(2))
}

func TestViaDoesNotSpillAnUnexplainedRefusal(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "cheap.test", 0, refusesIf(anyBody, errorReply(400, "invalid_value", "wrong"), nil))
		expensive := startModelServer(s, "expensive.test", 0, nil)
		if startPrompt(s, "ada", "wrong").Want(t, 400, "invalid_value"); expensive.served.Load() != 0 {
			t.Error("the call went to the expensive backend")
		}
	}, cheapAndExpensive)
}

func TestViaFindsTheWorkingKeyBesideTwoThatRefuseABurst(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		refusal := errorReply(400, "Arrearage", "Access denied")
		startModelServer(s, "k0.test", 0, refusesIf(anyBody, refusal.Late(50*time.Millisecond), nil))
		startModelServer(s, "k1.test", 0, refusesIf(anyBody, refusal.Late(300*time.Millisecond), nil))
		startModelServer(s, "k2.test", 5*time.Second, nil)
		fixture.WantAllServed(t, s.StartChats(60, "m"))
	}, keyedBackends(3))
}

func TestViaSendsAFirstLargeCallToTheLongestStatedContext(t *testing.T) {
	for large := range 4 {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			for i := range 4 {
				tokens := map[bool]int{false: 4096, true: 32768}[i == large]
				s.Fleet.Target(fmt.Sprintf("k%d.test", i)).Answer(func(r nodetest.Request) nodetest.Reply {
					if len(r.Body) > 4*tokens {
						return errorReply(400, "", "zu lang")
					}
					return nodetest.Status(200).Body(fmt.Sprintf(`{"data":[{"id":"m","object":"model","owned_by":"vllm","max_model_len":%d}]}`, tokens))
				})
			}
			time.Sleep(5 * time.Second) // the servers have started after the node
			startPrompt(s, "ada", strings.Repeat("word ", 5000)).Want(t, 200, "")
		}, keyedBackends(4))
	}
}
