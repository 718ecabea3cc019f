package node

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

const adaToken = "the-user-token-of-ada"

// callWith sends a request with a token to the node's handler. headers are further pairs of a name and a value.
func callWith(t *testing.T, n *Node, token, line, body string, headers ...string) (status int, response string) {
	t.Helper()
	method, target, _ := strings.Cut(line, " ")
	r, w := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body)), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	r.Header = http.Header{"X-Aqueduct-Token": {token}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	n.Handler().ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// delayedJob is the inside of a job that the node never sends during a test.
const delayedJob = `"idempotent_key": "k", "method": "GET", "url": "http://127.0.0.1:1/private", "delay_ms": 3600000`

func submitDelayed(t *testing.T, n *Node, user string) string {
	t.Helper()
	for n.Client().Ready(t.Context()) != nil { // until the cluster's goroutine has found that there is no peer to check
		runtime.Gosched()
	}
	got, err := n.Client().SubmitJSON(t.Context(), []byte(`{"user_id": "`+user+`", `+delayedJob+`}`))
	if err != nil {
		t.Fatal(err)
	}
	return got.JobID
}

func mcpCall(tool, arguments string) string {
	return `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "` + tool + `", "arguments": ` + arguments + `}}`
}

func a2aCall(method, params string) string {
	return `{"jsonrpc": "2.0", "id": 1, "method": "` + method + `", "params": ` + params + `}`
}

// A route either rejects user tokens, or has a case here that shows how it keeps Ada from Bob's data.
func TestEveryRouteConfinesUserTokens(t *testing.T) {
	n := nodeWithAllRoutes(t)
	id := submitDelayed(t, n, "bob")
	const otherUser = `must be absent or the token's user`
	asBob := `{"user_id": "bob", ` + delayedJob + `}`
	type attempt struct {
		line, body string
		status     int
		text       string
	}
	attempts := map[string]attempt{
		"POST /jobs":                {"POST /jobs", asBob, 403, otherUser},
		"POST /proxy":               {"POST /proxy", asBob, 403, otherUser},
		"POST /jobs/batch":          {"POST /jobs/batch", `{"jobs": [` + asBob + `]}`, 200, `"http_status":403`},
		"POST /jobs/wait":           {"POST /jobs/wait", `{"job_ids": ["` + id + `"]}`, 200, `"not_found":["` + id},
		"GET /jobs":                 {"GET /jobs?user_id=ada&user_id=bob", "", 403, otherUser},
		"POST /webhooks/redrive":    {"POST /webhooks/redrive?webhook=failed&user_id=bob", "", 403, otherUser},
		"POST /jobs/redrive":        {"POST /jobs/redrive?user_id=bob", "", 403, otherUser},
		"POST /jobs/cancel":         {"POST /jobs/cancel?user_id=bob", "", 403, otherUser},
		"DELETE /jobs":              {"DELETE /jobs?user_id=bob", "", 403, otherUser},
		"GET /results":              {"GET /results?user_id=bob&idempotent_key=k", "", 403, otherUser},
		"GET /results/call":         {"GET /results/call", "", 403, otherUser},
		"GET /users":                {"GET /users?user_id=bob", "", 403, otherUser},
		"GET /users/timeline":       {"GET /users/timeline?user_id=bob", "", 403, otherUser},
		"GET /usage":                {"GET /usage?user_id=bob", "", 403, otherUser},
		"GET /routes":               {"GET /routes?user_id=bob", "", 403, otherUser},
		"GET /cluster/owner":        {"GET /cluster/owner?user_id=bob", "", 403, otherUser},
		"GET /batches":              {"GET /batches?user_id=bob", "", 403, otherUser},
		"GET /files":                {"GET /files?user_id=bob", "", 403, otherUser},
		"/v1/":                      {"POST /v1/messages", "", 404, "base URL"},
		"/via/":                     {"GET /via/unknown/", "", 403, otherUser},
		"GET /websocket":            {"GET /websocket?session_id=%zz", "", 403, "well-formed"}, // the token check adds the prefix
		"POST /websocket/messages":  {"POST /websocket/messages?session_id=s&user_id=bob", "", 403, otherUser},
		"GET /websocket/transcript": {"GET /websocket/transcript?key=00", "", 403, "by session_id"},
		"GET /websocket/sessions":   {"GET /websocket/sessions", "", 200, `"sessions":[]`},
		"POST /mcp":                 {"POST /mcp", mcpCall("aquifer_cancel_job", `{"job_id": "`+id+`"}`), 200, "job not found"},
		"POST /{$}":                 {"POST /", a2aCall("CancelTask", `{"tenant": "bob", "id": "`+id+`"}`), 200, "has no task"},

		"GET /groups/{name}":         {"GET /groups/q1?user_id=bob", "", 403, otherUser},
		"POST /groups/{name}/cancel": {"POST /groups/q1/cancel?user_id=bob", "", 403, otherUser},
	}
	for _, rt := range instanceOf(n).routes {
		a, listed := attempts[rt.Pattern]
		delete(attempts, rt.Pattern)
		switch {
		case rt.User == mux.NoUser && !listed: // see TestWhoMayCallEachEndpoint
			continue
		case strings.Contains(rt.Pattern, " /jobs/{id}"):
			a = attempt{strings.Replace(rt.Pattern, "{id}", id, 1), "", 404, `{"error":"job not found: ` + id + `"}`}
		case strings.Contains(rt.Pattern, " /batches/{id}"), rt.Pattern == "DELETE /files/{id}":
			// see TestOperatorRoutesConfineUserTokensToTheirBatches in systemtest/batches
			continue
		case !listed:
			t.Errorf("%s serves user tokens, and has no case in this test", rt.Pattern)
			continue
		}
		if status, got := callWith(t, n, adaToken, a.line, a.body, "X-Aquifer-User-ID", "bob"); status != a.status || !strings.Contains(got, a.text) {
			t.Errorf("%s: got %d %s, want %d with %s", a.line, status, got, a.status, a.text)
		}
	}
	for pattern := range attempts {
		t.Errorf("%s is not a route", pattern)
	}
	if j, err := n.Client().Get(t.Context(), id); err != nil || j.Status != "queued" {
		t.Errorf("Bob's job is %q, error %v", j.Status, err)
	}
}

func TestListOfMessagesConfinesAUserToken(t *testing.T) {
	n := nodeWithAllRoutes(t,
		"AQUIFER_CLUSTER_ENABLED=false", "AQUIFER_CLUSTER_MEMBERS=", "AQUIFER_CLUSTER_SELF_ADDR=", "AQUIFER_PEER_SECRET=")
	for name, want := range map[string]string{
		`"session_id": "s"`:                   `"http_status":201`,
		`"session_id": "user:bob:s"`:          `"http_status":201`, // a session of Ada's with that name
		`"session_id": "s", "user_id": "bob"`: `"http_status":403`,
	} {
		body := `{"messages": [{` + name + `, "message_id": "1", "payload": 1}]}`
		if _, got := callWith(t, n, adaToken, "POST /websocket/messages", body); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	if _, got := callWith(t, n, adaToken, "GET /websocket/sessions", ""); strings.Count(got, `"user_id":"ada"`) != 2 {
		t.Errorf("Ada does not have both sessions: %s", got)
	}
}

func TestUserTokenSetsTheUser(t *testing.T) {
	n := nodeWithAllRoutes(t)
	bobs, adas := submitDelayed(t, n, "bob"), submitDelayed(t, n, "ada")
	message := `{"message": {"messageId": "m", "role": "ROLE_USER", "parts": [{"data": {` + delayedJob + `}}]}, "configuration": {"returnImmediately": true}}`
	for _, c := range [][3]string{ // the request line, the body, and a part of the response
		{"POST /jobs", `{` + delayedJob + `}`, adas},
		{"POST /jobs", "\ufeff" + `{"user_id": null, ` + delayedJob + `}`, adas},
		{"POST /jobs", `{"user_id": "ada", ` + delayedJob + `}`, adas},
		{"POST /jobs", `{"idempotency_scope": "shared", ` + delayedJob + `}`, `must be \"user\" with a user token`},
		{"GET /results?idempotency_scope=shared&idempotent_key=k", "", `must be \"user\" with a user token`},
		{"POST /jobs/batch", `{"jobs": [{` + delayedJob + `}]}`, adas},
		{"POST /jobs/redrive?reason=%zz", "", "must be well-formed"},
		{"GET /jobs", "", adas},
		{"GET /jobs/" + adas, "", `"user_id":"ada"`},
		{"POST /mcp", mcpCall("aquifer_enqueue_job", `{`+delayedJob+`}`), adas},
		{"POST /mcp", `{"jsonrpc": "2.0", "id": 1, "method": "tools/list"}`, `"required":["idempotent_key","method"]`},
		{"POST /mcp", `{"jsonrpc": "2.0", "id": 1, "method": "resources/read", "params": {"uri": "aquifer://jobs/` + adas + `"}}`, "private"},
		{"POST /", a2aCall("SendMessage", message), adas},
		{"POST /", a2aCall("GetTask", `{"id": "`+adas+`"}`), "TASK_STATE_WORKING"},
		{"POST /", a2aCall("ListTasks", `{}`), adas},
		{"POST /", a2aCall("ListTasks", `{"tenant": "bob"}`), "the token's user"},
	} {
		if _, got := callWith(t, n, adaToken, c[0], c[1]); !strings.Contains(got, c[2]) || strings.Contains(got, bobs) {
			t.Errorf("%s %s: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
	for _, c := range [][2]string{
		{"POST /mcp", mcpCall("aquifer_wait_job", `{"job_id": "`+bobs+`"}`)},
		{"POST /mcp", `{"jsonrpc": "2.0", "id": 1, "method": "resources/read", "params": {"uri": "aquifer://jobs/` + bobs + `"}}`},
		{"POST /", a2aCall("SubscribeToTask", `{"tenant": "bob", "id": "`+bobs+`"}`)},
	} {
		if _, got := callWith(t, n, adaToken, c[0], c[1]); !strings.Contains(got, "job not found") && !strings.Contains(got, "has no task") {
			t.Errorf("%s: got %s", c[1], got)
		}
	}
	for j, err := range n.Client().List(t.Context(), client.Query{}) {
		if err != nil || j.JobID != adas && j.JobID != bobs {
			t.Errorf("there is a further job %+v, error %v", j, err)
		}
	}
}
