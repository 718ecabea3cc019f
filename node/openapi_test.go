package node

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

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
	for _, rt := range n.routes {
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
