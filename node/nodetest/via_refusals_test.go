package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

type refuser = func(nodetest.Request) (nodetest.Reply, bool)

func keyedBackends(n int) func(*node.Config) {
	var backends []node.Backend
	for i := range n {
		backends = append(backends, node.Backend{URL: fmt.Sprintf("http://k%d.test", i), APIKey: fmt.Sprint("key-", i)})
	}
	return listing(backends...)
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

func anyBody(string) bool       { return true }
func longBody(body string) bool { return len(body) > 16_000 }

func errorReply(status int, code, message string) nodetest.Reply {
	return nodetest.Status(status).Body(fmt.Sprintf(`{"error":{"code":%q,"message":%q}}`, code, message))
}

func (s *stage) startPrompt(user, prompt string) *viaCall {
	body := fmt.Sprintf(`{"model":"m","max_tokens":100,"prompt":%q}`, prompt)
	return s.startViaRequest(http.MethodPost, "/via/api/v1/completions", body, "X-Aqueduct-User-ID", user)
}

func TestViaAvoidsAKeyThatRefusesForAnUnknownReason(t *testing.T) {
	for _, refusal := range []nodetest.Reply{
		errorReply(400, "Arrearage", "Access denied, please make sure your account is in good standing."),
		errorReply(403, "", "Your newly created team doesn't have any credits yet."),
		errorReply(402, "", "Insufficient Balance"),
		nodetest.Status(403).Body("<html>Forbidden</html>").With("Content-Type", "text/html"),
	} {
		play(t, func(t *testing.T, s *stage) {
			s.fromLoopback()
			dead := s.startModelServer("k0.test", 0, refusesIf(anyBody, refusal, nil))
			s.startModelServer("k1.test", time.Second, limitedBy(perMinute(120)))
			wantAllServed(t, s.startChats(200, "m"))
			if member := poolAt(t, s.node).Members[0]; dead.refused.Load() > 15 || !member.Failing {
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
		play(t, func(t *testing.T, s *stage) {
			s.fromLoopback()
			small := s.startModelServer("k0.test", time.Second, refusesIf(longBody, refusal, nil))
			s.startModelServer("k1.test", time.Second, nil)
			var calls []*viaCall
			for i := range 60 {
				calls = append(calls, s.startPrompt("ada", fmt.Sprint(i, strings.Repeat("word ", 5000))), s.startPrompt("ada", fmt.Sprint(i)))
				time.Sleep(300 * time.Millisecond)
			}
			wantAllServed(t, calls)
			if member := poolAt(t, s.node).Members[0]; small.served.Load() < 20 || small.refused.Load() > 8 || member.Failing {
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
		play(t, func(t *testing.T, s *stage) {
			s.fromLoopback()
			var servers []*modelServer
			for i := range 4 {
				servers = append(servers, s.startModelServer(fmt.Sprintf("k%d.test", i), 0, refusesIf(anyBody, tt.refusal, nil)))
			}
			for range 10 {
				s.startPrompt("ada", "wrong").want(t, 400, "error")
			}
			var attempts int64
			for i, server := range servers {
				attempts += server.refused.Load()
				if poolAt(t, s.node).Members[i].Failing {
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
	play(t, func(t *testing.T, s *stage) {
		s.fromLoopback()
		hasImage := func(body string) bool { return strings.Contains(body, "image") }
		plain := s.startModelServer("k0.test", time.Second, refusesIf(hasImage, errorReply(400, "", "images are not supported"), nil))
		s.startModelServer("k1.test", time.Second, nil)
		var calls []*viaCall
		for i := range 60 {
			calls = append(calls, s.startPrompt("bob", fmt.Sprint(i, " text")))
			for range 5 {
				calls = append(calls, s.startPrompt("ada", fmt.Sprint(len(calls), " image")))
			}
			time.Sleep(500 * time.Millisecond)
			if i > 10 && poolAt(t, s.node).Members[0].Failing {
				t.Fatalf("one user has made the backend unhealthy in round %d", i)
			}
		}
		if wantAllServed(t, calls); plain.served.Load() < 20 {
			t.Errorf("the backend served %d of the other user's 60 calls", plain.served.Load())
		}
	}, keyedBackends(2))
}

func TestViaDoesNotSpillAnUnexplainedRefusal(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.startModelServer("cheap.test", 0, refusesIf(anyBody, errorReply(400, "invalid_value", "wrong"), nil))
		expensive := s.startModelServer("expensive.test", 0, nil)
		if s.startPrompt("ada", "wrong").want(t, 400, "invalid_value"); expensive.served.Load() != 0 {
			t.Error("the call went to the expensive backend")
		}
	}, cheapAndExpensive)
}

func TestViaFindsTheWorkingKeyBesideTwoThatRefuseABurst(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.fromLoopback()
		refusal := errorReply(400, "Arrearage", "Access denied")
		s.startModelServer("k0.test", 0, refusesIf(anyBody, refusal.Late(50*time.Millisecond), nil))
		s.startModelServer("k1.test", 0, refusesIf(anyBody, refusal.Late(300*time.Millisecond), nil))
		s.startModelServer("k2.test", 5*time.Second, nil)
		wantAllServed(t, s.startChats(60, "m"))
	}, keyedBackends(3))
}

func TestViaSendsAFirstLargeCallToTheLongestStatedContext(t *testing.T) {
	for large := range 4 {
		play(t, func(t *testing.T, s *stage) {
			s.fromLoopback()
			for i := range 4 {
				tokens := map[bool]int{false: 4096, true: 32768}[i == large]
				s.Target(fmt.Sprintf("k%d.test", i)).Answer(func(r nodetest.Request) nodetest.Reply {
					if len(r.Body) > 4*tokens {
						return errorReply(400, "", "zu lang")
					}
					return nodetest.Status(200).Body(fmt.Sprintf(`{"data":[{"id":"m","object":"model","owned_by":"vllm","max_model_len":%d}]}`, tokens))
				})
			}
			time.Sleep(5 * time.Second) // the servers have started after the node
			s.startPrompt("ada", strings.Repeat("word ", 5000)).want(t, 200, "")
		}, keyedBackends(4))
	}
}
