package node

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/a2a"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/mcp"
)

func instanceOf(n *Node) *instance { return n.instance.(*instance) }

// nodeWithAllRoutes runs a node with tokens and with the features that add routes.
func nodeWithAllRoutes(t *testing.T) *Node {
	t.Helper()
	n, err := New(mustConfig(t,
		"AQUIFER_API_TOKENS="+apiToken, "AQUIFER_ADMIN_TOKENS="+adminToken, "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_MEMORY_LIMIT_MB=0",
		"AQUIFER_USER_TOKENS=ada="+adaToken,
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=a", "AQUIFER_CLUSTER_SELF_ADDR=http://a.test",
		"AQUIFER_CLUSTER_MEMBERS=a=http://a.test", "AQUIFER_PEER_SECRET=a secret of the peers",
		"CONFIG_PATH="+writeFile(t, `routes: {api: {url: "http://api.test"}}`),
	), Deps{NoListener: true, FS: vfs.NewMem(), Adapters: []adapter.Adapter{a2a.New(a2a.Config{}), mcp.HTTP()}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return n
}

// Opening a route takes two changes: its declaration, and this list.
func TestOnlyListedRoutesAreOpen(t *testing.T) {
	open := []string{
		"GET /{$}", "GET /console/", "GET /health", "GET /ready", "GET /metrics", "GET /openapi.json",
		"GET /.well-known/l8", "POST /l8/challenge", "GET /l8-spec",
		"GET /.well-known/agent-card.json",
	}
	for _, rt := range instanceOf(nodeWithAllRoutes(t)).routes {
		if listed := slices.Contains(open, rt.Pattern); listed != (rt.Access == mux.Open) {
			t.Errorf("%s has the access %s; listed as open: %v", rt.Pattern, rt.Access, listed)
		}
	}
}

var wildcard = regexp.MustCompile(`\{[^$}]*\}`)

// tokenVerdict calls a route and returns 401 or 403 if the token check rejects the request, and otherwise 0.
func tokenVerdict(t *testing.T, n *Node, pattern, token string) int {
	t.Helper()
	method, path, ok := strings.Cut(pattern, " ")
	if !ok {
		method, path = http.MethodPost, pattern
	}
	path = wildcard.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "x")
	r, w := httptest.NewRequestWithContext(t.Context(), method, path, http.NoBody), httptest.NewRecorder()
	r.Header.Set("X-Aqueduct-Token", token)
	n.Handler().ServeHTTP(w, r)
	if w.Header().Get("WWW-Authenticate") == "" {
		return 0
	}
	return w.Code
}

func TestEveryRouteChecksTokens(t *testing.T) {
	n := nodeWithAllRoutes(t)
	tokens := [...]string{"", "wrong", apiToken, adminToken}
	verdicts := map[mux.Access][len(tokens)]int{
		mux.Open: {0, 0, 0, 0}, mux.API: {401, 401, 0, 0}, mux.Admin: {401, 401, 403, 0}, mux.Peer: {401, 401, 403, 403},
	}
	access := make(map[string]mux.Access)
	for _, rt := range instanceOf(n).routes {
		if rt.AdminIf != nil { // the request has no query, so it covers all users
			rt.Access = mux.Admin
		}
		access[rt.Pattern] = rt.Access
		for i, token := range tokens {
			if got, want := tokenVerdict(t, n, rt.Pattern, token), verdicts[rt.Access][i]; got != want {
				t.Errorf("%s with the token %q: got %d, want %d", rt.Pattern, token, got, want)
			}
		}
	}
	for _, pattern := range []string{
		"GET /backup", "POST /reload", "GET /jobs", "POST /jobs/redrive", "POST /jobs/cancel", "POST /webhooks/redrive",
		"POST /targets/{host}/pause", "POST /targets/{host}/resume", "PUT /targets/{host}/limits",
		"POST /pools/{pool}/members", "DELETE /pools/{pool}/members/{member}",
	} {
		if got, ok := access[pattern]; !ok || got != mux.Admin {
			t.Errorf("%s is not an operator's route", pattern)
		}
	}
}

func TestInProcessClientNeedsNoToken(t *testing.T) {
	for _, err := range nodeWithAllRoutes(t).Client().List(t.Context(), client.Query{}) {
		t.Errorf("listing the jobs of all users: %v", err)
	}
}

// security is an OpenAPI list of alternatives. Each maps a scheme to its roles.
type security []map[string][]string

// The document that a node serves has exactly the node's client-facing routes, each with the security of its access.
func TestOpenAPIMatchesRoutes(t *testing.T) {
	n := nodeWithAllRoutes(t)
	w := httptest.NewRecorder()
	n.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/openapi.json", http.NoBody))
	var doc struct {
		Security security
		Paths    map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal(w.Body.Bytes(), &doc); err != nil || w.Code != http.StatusOK || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("status %d, headers %v, error %v", w.Code, w.Header(), err)
	}
	described := make(map[string]security)
	for path, item := range doc.Paths {
		for key, value := range item {
			if key == "parameters" || key == "summary" || key == "description" {
				continue
			}
			var op struct{ Security security }
			if err := json.Unmarshal(value, &op); err != nil {
				t.Fatal(err)
			}
			if op.Security == nil {
				op.Security = doc.Security
			}
			described[strings.ToUpper(key)+" "+path] = op.Security
		}
	}
	for _, rt := range instanceOf(n).routes {
		if rt.Access == mux.Peer || rt.Pattern == "/v1/" { // the latter only explains a wrong base URL
			continue
		}
		for _, operation := range operationsOf(rt) {
			if got, ok := described[operation]; !ok {
				t.Errorf("%s is missing from node/internal/httpapi/openapi/spec", operation)
			} else if want := securityOf(rt); !reflect.DeepEqual(got, want) {
				t.Errorf("%s has the security %v, want %v", operation, got, want)
			}
			delete(described, operation)
		}
	}
	for operation := range described {
		t.Errorf("the document describes %s, which is not a route", operation)
	}
}

// operationsOf returns the method and the OpenAPI path of each operation that describes a route.
func operationsOf(rt mux.Route) (operations []string) {
	if rt.Pattern != "/via/" {
		return []string{strings.TrimSuffix(rt.Pattern, "{$}")}
	}
	for method := range strings.FieldsSeq("GET POST PUT PATCH DELETE") {
		operations = append(operations, method+" /via/{name}/{path}")
	}
	return operations
}

func securityOf(rt mux.Route) security {
	role := []string{rt.Access.String()}
	switch {
	case rt.Access == mux.Open:
		return security{}
	case rt.BackendAuth && !rt.MarkAdmin:
		return security{{"headerToken": role}}
	default:
		return security{{"bearerToken": role}, {"headerToken": role}}
	}
}
