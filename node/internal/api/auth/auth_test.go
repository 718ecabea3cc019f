package auth_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// echo responds with the request's headers.
func echo(w http.ResponseWriter, r *http.Request) { _ = r.Header.Write(w) }

// tokenLists holds the tokens of a test's node.
type tokenLists struct{ APITokens, AdminTokens []string }

func newHandler(lists tokenLists) http.Handler {
	var c auth.Config
	var tokens auth.Tokens
	for access, list := range map[mux.Access][]string{mux.API: lists.APITokens, mux.Admin: lists.AdminTokens} {
		for _, token := range list {
			tokens.Add(token, auth.Role{Access: access})
			c.Tokens = func() *auth.Tokens { return &tokens }
		}
	}
	c.FromPeer = func(r *http.Request) bool { return r.Header.Get("Signed") != "" }
	routes := []mux.Route{
		{Pattern: "/undeclared"},
		{Pattern: "/open", Access: mux.Open},
		{Pattern: "/api", Access: mux.API, AdminIf: func(r *http.Request) bool { return r.URL.RawQuery == "all" }},
		{Pattern: "/peer", Access: mux.Peer},
		{Pattern: "/backend/", Access: mux.API, BackendAuth: true, RawPath: true},
	}
	for i := range routes {
		routes[i].Handler = http.HandlerFunc(echo)
	}
	return mux.New(auth.New(c).Protect(routes))
}

func withTokens() http.Handler {
	return newHandler(tokenLists{APITokens: []string{"old-secret", "api-secret"}, AdminTokens: []string{"admin-secret"}})
}

// get sends a request whose headers are pairs of a name and a value.
func get(t *testing.T, h http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Add(pair[0], pair[1])
	}
	h.ServeHTTP(w, r)
	return w
}

func offer(token string) string {
	return "aqueduct.v1, aqueduct.token." + base64.RawURLEncoding.EncodeToString([]byte(token))
}

func TestAccess(t *testing.T) {
	const bearer, own, offered = "Authorization", "X-Aqueduct-Token", "Sec-WebSocket-Protocol"
	h := withTokens()
	for _, c := range []struct {
		path    string
		headers []string
		want    int
	}{
		{"/open", nil, 200},
		{"/open", []string{bearer, "Bearer wrong-secret"}, 200},
		{"/api", nil, 401},
		{"/api", []string{bearer, "Bearer api-secret"}, 200},
		{"/api", []string{bearer, "bearer  old-secret"}, 200},
		{"/api", []string{bearer, "Bearer admin-secret"}, 200},
		{"/api", []string{bearer, "Bearer api-secre"}, 401},
		{"/api", []string{bearer, "Bearer API-SECRET"}, 401},
		{"/api", []string{bearer, "Bearer "}, 401},
		{"/api", []string{bearer, "Basic api-secret"}, 401},
		{"/api", []string{bearer, "api-secret"}, 401},
		{"/api", []string{"X-Aquifer-Token", "api-secret"}, 200},
		{"/api", []string{own, "api-secret", bearer, "Bearer of-a-gateway"}, 200},
		{"/api", []string{own, "wrong-secret", bearer, "Bearer api-secret"}, 401},
		{"/api?all", []string{own, "api-secret"}, 403},
		{"/api?all", []string{own, "admin-secret"}, 200},
		{"/undeclared", nil, 401},
		{"/undeclared", []string{own, "api-secret"}, 403},
		{"/undeclared", []string{own, "admin-secret"}, 200},
		{"/undeclared", []string{"Signed", "yes"}, 200},
		{"/peer", []string{own, "admin-secret"}, 403},
		{"/peer", []string{"Signed", "yes"}, 200},
		{"/backend/", []string{bearer, "Bearer api-secret"}, 401},
		{"/backend/a//b/../c", nil, 401},
		{"/backend/a//b/../c", []string{own, "api-secret"}, 200},
		{"/backend/", []string{own, "api-secret", bearer, "Bearer api-secret"}, 200},
		{"/backend/", []string{offered, offer("api-secret")}, 200},
		{"/backend/", []string{offered, offer("wrong-secret")}, 401},
		{"/backend/", []string{offered, "aqueduct.token.%%"}, 401},
	} {
		w := get(t, h, c.path, c.headers...)
		if w.Code != c.want || (w.Header().Get("WWW-Authenticate") == "") != (c.want == 200) {
			t.Errorf("%s %q: got %d %v, want %d", c.path, c.headers, w.Code, w.Header(), c.want)
		}
		if body := w.Body.String(); strings.Contains(body, "secret") || strings.Contains(body, "aqueduct.token") {
			t.Errorf("%s %q: the handler or the response has a token: %s", c.path, c.headers, body)
		}
	}
}

func TestBackendKeepsItsHeaders(t *testing.T) {
	for name, h := range map[string]http.Handler{"tokens": withTokens(), "no tokens": newHandler(tokenLists{})} {
		got := get(t, h, "/backend/", "Authorization", "Bearer sk-1", "X-Aqueduct-Token", "api-secret", "Sec-WebSocket-Protocol", offer("api-secret"))
		if want := "Authorization: Bearer sk-1\r\nSec-Websocket-Protocol: aqueduct.v1\r\n"; got.Body.String() != want {
			t.Errorf("%s: the handler got %q, want %q", name, got.Body, want)
		}
	}
}

func TestEitherListClosesAllRoutes(t *testing.T) {
	for _, c := range []struct {
		config tokenLists
		want   string // without a token, then with the token at an API route and at an admin route
	}{
		{tokenLists{}, "200 200 200"},
		{tokenLists{APITokens: []string{"t"}}, "401 200 403"},
		{tokenLists{AdminTokens: []string{"t"}}, "401 200 200"},
	} {
		h := newHandler(c.config)
		got := fmt.Sprint(get(t, h, "/api").Code, get(t, h, "/api", "X-Aqueduct-Token", "t").Code, get(t, h, "/undeclared", "X-Aqueduct-Token", "t").Code)
		if got != c.want {
			t.Errorf("%+v: got %s, want %s", c.config, got, c.want)
		}
	}
}

func TestGrant(t *testing.T) {
	api, admin := auth.Grant(withTokens(), mux.API), auth.Grant(withTokens(), mux.Admin)
	got := fmt.Sprint(get(t, api, "/api").Code, get(t, api, "/api?all").Code, get(t, admin, "/undeclared").Code, get(t, admin, "/peer").Code)
	if want := "200 403 200 403"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
