package models_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// accountState matches the state that startAccount issues. Its group is the first letter of the account's name.
var accountState = regexp.MustCompile(`(?:sealed|file-|resp_)([a-z])\d+`)

// startAccount starts a provider that refuses the state of others with the given reply, and counts those refusals.
func startAccount(s *fixture.Stage, name string, refusal nodetest.Reply) (refused *atomic.Int64) {
	refused = new(atomic.Int64)
	s.Fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
		if r.Method != http.MethodPost {
			return nodetest.Status(404)
		}
		for _, match := range accountState.FindAllSubmatch(r.Body, -1) {
			if match[1][0] != name[0] {
				refused.Add(1)
				return refusal
			}
		}
		if strings.Contains(string(r.Body), "long prompt") {
			return nodetest.Status(400).Body(`{"error":{"message":"too long"}}`)
		}
		form := `{"output":[{"encrypted_content":"sealed%c%d"}]}`
		if strings.HasSuffix(r.Path, "/files") {
			form = `{"id":"file-%c%d"}`
		}
		return nodetest.Status(200).Body(fmt.Sprintf(form, name[0], r.N)).With("Content-Type", "application/json").Late(time.Second)
	})
	return refused
}

func startReasoning(s *fixture.Stage, sealed, text string) *fixture.ViaCall {
	return s.StartViaRequest(http.MethodPost, "/via/api/v1/responses",
		`{"model":"m","input":[{"type":"reasoning","encrypted_content":"`+sealed+`"},{"role":"user","content":"`+text+`"}]}`)
}

var (
	unheardOfRefusal = nodetest.Status(400).Body(`{"error":{"message":"Not ours."}}`)
	twoAccounts      = fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "key-a"}, node.Backend{URL: "http://b.test", APIKey: "key-b"})
)

func TestViaKeepsReasoningAtItsAccountAfterASpillAndARestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		a, b, c := startAccount(s, "a.test", unheardOfRefusal), startAccount(s, "b.test", unheardOfRefusal), startAccount(s, "c.test", unheardOfRefusal)
		sealed := make([]string, 12)
		turn := func() (refused int64) {
			before := a.Load() + b.Load() + c.Load()
			var calls []*fixture.ViaCall
			for _, content := range sealed {
				calls = append(calls, startReasoning(s, content, "go on"))
			}
			for i, call := range calls {
				sealed[i] = accountState.FindString(call.Want(t, 200, "sealed").Body)
			}
			return a.Load() + b.Load() + c.Load() - before
		}
		if refused := turn() + turn() + turn(); refused != 0 || !strings.Contains(fmt.Sprint(sealed), "sealedc") {
			t.Errorf("%d calls went to another account; the conversations are at %v", refused, sealed)
		}
		s.Node.Stop()
		s.Node.Start()
		slices.Reverse(sealed) // in the same order, the calls would reach the same backends by chance
		if first, second := turn(), turn(); first == 0 || first > 2*12 || second != 0 {
			t.Errorf("after a restart, %d and then %d calls went to another account", first, second)
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", APIKey: "key-a", MaxConcurrent: 1},
		node.Backend{URL: "http://b.test", APIKey: "key-b", MaxConcurrent: 1},
		node.Backend{URL: "http://c.test", APIKey: "key-c", SpillAfter: 2 * time.Second}))
}

func TestViaReturnsTheErrorOfTheAccountThatHasTheReasoning(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		refusal := nodetest.Status(400).Body(`{"error":{"code":"invalid_encrypted_content"}}`)
		startAccount(s, "a.test", refusal)
		startAccount(s, "b.test", refusal)
		for _, sealed := range []string{"sealeda1", "sealeda2", "sealedb1", "sealedb2"} {
			startReasoning(s, sealed, "long prompt").Want(t, 400, "too long")
		}
		startReasoning(s, "sealedz1", "go on").Want(t, 400, "invalid_encrypted_content")
	}, twoAccounts)
}

func TestViaKeepsAUsersUploadsTogether(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.FromLoopback()
		startAccount(s, "a.test", unheardOfRefusal)
		startAccount(s, "b.test", unheardOfRefusal)
		files := make([]string, 8)
		for range 2 {
			for user := range files {
				for range 2 {
					call := s.StartViaRequest(http.MethodPost, "/via/api/v1/files", "text", "X-Aqueduct-User-ID", fmt.Sprint(user))
					files[user] += `{"file_id":"` + accountState.FindString(call.Want(t, 200, "file-").Body) + `"},`
				}
			}
			s.Node.Stop()
			s.Node.Start()
		}
		for _, named := range files {
			s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m","input":[`+named+`{}]}`).Want(t, 200, "")
		}
		if all := fmt.Sprint(files); !strings.Contains(all, "file-a") || !strings.Contains(all, "file-b") {
			t.Errorf("all users have one account: %s", all)
		}
	}, twoAccounts)
}

func TestViaNeverLooksForAResponseAtOllama(t *testing.T) {
	for _, models := range []map[string]string{nil, {"m": "m:latest"}} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			startAccount(s, "a.test", unheardOfRefusal)
			s.Fleet.Target("ollama.test").Answer(func(r nodetest.Request) nodetest.Reply {
				if r.Method == http.MethodPost {
					return nodetest.Status(200).Body("no history")
				}
				return nodetest.Status(200).Body(`{"object":"list","data":[{"id":"m:latest","object":"model","owned_by":"library"}]}`).Late(time.Second)
			})
			respond := func(previous string) *fixture.ViaCall {
				return s.StartViaRequest(http.MethodPost, "/via/api/v1/responses", `{"model":"m","previous_response_id":"`+previous+`"}`)
			}
			respond("resp_a1").Want(t, 200, "sealeda")
			respond("resp_z1").Want(t, 400, "Not ours")
		}, fixture.RouteWith(node.Backend{URL: "http://ollama.test", Models: models},
			node.Backend{URL: "http://a.test", APIKey: "key-a", SpillAfter: 10 * time.Second}))
	}
}
