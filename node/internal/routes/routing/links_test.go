package routing

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// rewritten returns a response header as the client of r gets it from the route "api" to https://api.test/v1.
func rewritten(t *testing.T, r *http.Request, name, value string) string {
	t.Helper()
	recorder, shared := httptest.NewRecorder(), []string{value}
	w := RewriteLinks(recorder, r, New("api", Config{URL: "https://api.test/v1"}, 0), "https://api.test/v1/items/7?q=1", nil)
	w.Header()[name] = shared
	w.WriteHeader(http.StatusOK)
	if shared[0] != value {
		t.Errorf("%s: the target's header was modified", name)
	}
	return recorder.Header().Get(name)
}

func TestURLsInHeadersLeadToTheRoute(t *testing.T) {
	const route = "http://node:8080/via/api"
	for line, want := range map[string]string{
		"Location: https://api.test/v1/a%2Fb|c?x=%20&y=|#z":                                route + "/a%2Fb%7Cc?x=%20&y=|#z",
		"Location: HTTPS://API.test:443/v1":                                                route,
		"Location: //api.test/v1/a":                                                        route + "/a",
		"Location: /v1/a?b":                                                                "/via/api/a?b",
		"Location: 8":                                                                      "/via/api/items/8",
		"Content-Location: ../a":                                                           "/via/api/a",
		"Operation-Location: /v1/operations/1":                                             "/via/api/operations/1",
		"Azure-Asyncoperation: https://api.test/v1/operations/1":                           route + "/operations/1",
		"X-Goog-Upload-Url: https://api.test/v1/files?id=a,b;c":                            route + "/files?id=a,b;c",
		"Refresh: 5; url=https://api.test/v1/a":                                            "5; url=" + route + "/a",
		"X-Mirrors: https://other.test/v1, https://api.test/v1/a":                          "https://other.test/v1, " + route + "/a",
		`Link: <https://api.test/v1/a?ids=1,2>; rel="next", </v1/a{?page}>; title="</v1>"`: `<` + route + `/a?ids=1,2>; rel="next", </via/api/a{?page}>; title="</v1>"`,

		// These leave the route, and must not lead to the node's API or to another route.
		"Location: /jobs":            "https://api.test/jobs",
		"Location: ../../other":      "https://api.test/other",
		"Location: /v1/%2e%2e/other": "https://api.test/v1/%2e%2e/other",
		"Location: //other.test/v1":  "https://other.test/v1",
	} {
		name, value, _ := strings.Cut(line, ": ")
		if got := rewritten(t, httptest.NewRequest("GET", "http://node:8080/via/api/items/7", nil), name, value); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestOtherURLsInHeadersStay(t *testing.T) {
	for _, line := range []string{
		"Location: https://api.test/v10", "Location: https://api.test/v1/../admin", "Location: https://api.test:8443/v1",
		"Location: http://api.test/v1", "Location: https://api.test.other.test/v1", "Location: https://me@api.test/v1",
		"Location: https://other.test/?next=https://api.test/v1", "Location: ?page=2", "Location: mailto:a@api.test", "Location: %zz",
		`Link: <https://other.test>; rel="https://api.test/v1/rels/a"`, "X-Cache-Location: fra", "X-Path: /v1/a",
		`Www-Authenticate: Bearer resource="https://api.test/v1"`, "Set-Cookie: next=https://api.test/v1",
	} {
		name, value, _ := strings.Cut(line, ": ")
		if got := rewritten(t, httptest.NewRequest("GET", "/via/api/items/7", nil), name, value); got != value {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestURLsLeadToTheAddressThatTheClientUsed(t *testing.T) {
	for want, edit := range map[string]func(*http.Request){
		"https://node/via/api/a":        func(r *http.Request) { r.Header.Set("X-Forwarded-Proto", "https, http") },
		"http://edge.test:81/via/api/a": func(r *http.Request) { r.Header.Set("X-Forwarded-Host", "edge.test:81") },
		"http://node/via/api/a":         func(r *http.Request) { r.Header.Set("X-Forwarded-Host", "a>; rel=b") },
		"http://node/queue/via/api/a":   func(r *http.Request) { r.RequestURI = "/queue/via/api/items/7" },
		"/via/api/a":                    func(r *http.Request) { r.Host = "" },
	} {
		r := httptest.NewRequest("GET", "http://node/via/api/items/7", nil)
		edit(r)
		if got := rewritten(t, r, "Location", "https://api.test/v1/a"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLinkThatAlreadyLeadsToTheRouteKeepsOnePrefix(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/via/api/items/7", http.NoBody)
	for link, want := range map[string]string{
		"/via/api/renamed":                    "/via/api/renamed",
		"/via/api":                            "/via/api",
		"https://api.test/v1/via/api/renamed": "http://example.com/via/api/renamed",
		"/v1/via/apis":                        "/via/api/via/apis",
	} {
		if got := rewritten(t, r, "Location", link); got != want {
			t.Errorf("%s: got %s, want %s", link, got, want)
		}
	}
}

func TestLinksToTheBackendLeadToItsPort(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/via/api/items/7", http.NoBody)
	new(forwarded.Conn).Mark(r)
	for link, want := range map[string]string{
		"https://api.test/v1/a?b": "http://example.com/a?b",
		"/v1/a":                   "/a",
		"/v1":                     "/",
		"/login":                  "/login",
		"https://other.test/v1":   "https://other.test/v1",
	} {
		if got := rewritten(t, r, "Location", link); got != want {
			t.Errorf("%s: got %s, want %s", link, got, want)
		}
	}
}
