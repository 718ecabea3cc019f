package node

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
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

// nodeWithAllRoutes runs a node with tokens and with the features that add routes for clients. env overrides its settings.
func nodeWithAllRoutes(t *testing.T, env ...string) *Node {
	t.Helper()
	n, err := New(mustConfig(t, append([]string{
		"AQUIFER_API_TOKENS=" + apiToken, "AQUIFER_ADMIN_TOKENS=" + adminToken, "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "AQUIFER_MEMORY_LIMIT_MB=0",
		"AQUIFER_USER_TOKENS=ada=" + adaToken,
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=a", "AQUIFER_CLUSTER_SELF_ADDR=http://a.test",
		"AQUIFER_CLUSTER_MEMBERS=a=http://a.test", "AQUIFER_PEER_SECRET=a secret of the peers",
		"AQUIFER_REPLICATION=off", // a member lists no jobs until it has looked for its copies
		"CONFIG_PATH=" + writeFile(t, `routes: {api: {url: "http://api.test"}}`),
	}, env...)...), Deps{NoListener: true, FS: vfs.NewMem(), Adapters: []adapter.Adapter{a2a.New(a2a.Config{}), mcp.HTTP()}})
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

func TestInProcessClientNeedsNoToken(t *testing.T) {
	for _, err := range nodeWithAllRoutes(t).Client().List(t.Context(), client.Query{Scope: client.ScopeNode}) { // its cluster is not ready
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
				t.Errorf("%s is missing from node/internal/api/openapi/spec", operation)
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
	if rt.Access == mux.Monitor {
		rt.Access = mux.API
	}
	role := []string{rt.Access.String()}
	switch {
	case rt.Access == mux.Open, rt.Access == mux.Anyone:
		return security{}
	case rt.Redacted != nil:
		return security{{}, {"bearerToken": role}, {"headerToken": role}}
	case rt.BackendAuth && !rt.MarkAdmin:
		return security{{"headerToken": role}}
	default:
		return security{{"bearerToken": role}, {"headerToken": role}}
	}
}
