package routing

import (
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const base = "https://api.example.com/v1"

var testRoutes = Table{"api": New("api", Config{URL: base}, 0), "bare": New("bare", Config{URL: "https://api.example.com"}, 0)}

var safePaths = []string{
	"", "/", "/chat/completions", "//other.example/x", "/@other.example", "/a%2Fb", "/main...topic", "/.well-known/./x", "/..a/b..",
	"/100%25", "/caf%C3%A9", "/models/gemini:generateContent", "/https://other.example/",
}

var unsafePaths = []string{
	"/..", "/../x", "/a/../../x", "/%2e%2e/x", "/.%2E/x", "/..%2fx", "/a%2f..%2f..%2fx", "/..%5cx", `/..\x`, "/%252e%252e/x",
	"/%25252e%25252e/x", "/%%32%65%%32%65/x", "/..;a=b/x", "/..%00/x", "/..%20/x", "/.%09./x", "/..%3f", "/..%23", "/%c0%ae%c0%ae/x",
	"/%25252525252e", "/a b", "/a#b", "/a?b", "/a\r\nHost: other",
}

func TestResolveKeepsSafePaths(t *testing.T) {
	for _, rest := range safePaths {
		if _, got, err := testRoutes.Resolve("/via/api"+rest, "a=../b"); err != nil || got != base+rest+"?a=../b" {
			t.Errorf("%q: got %q, %v", rest, got, err)
		}
	}
}

func TestResolveRejectsPathsThatCouldLeaveThePrefix(t *testing.T) {
	for _, rest := range unsafePaths {
		if _, got, err := testRoutes.Resolve("/via/api"+rest, ""); !fault.Is(err, fault.Invalid) {
			t.Errorf("%q: got %q, %v", rest, got, err)
		}
	}
}

func TestResolveNeedsTheExactName(t *testing.T) {
	for _, name := range []string{"", "API", "api@other.example", "api.other.example", "api:81", "api%2f", "/api", ".."} {
		if _, got, err := testRoutes.Resolve(Prefix+name+"/x", ""); !fault.Is(err, fault.NotFound) {
			t.Errorf("%q: got %q, %v", name, got, err)
		}
	}
}

// FuzzResolve checks that every accepted URL has the route's host, and stays below the route's prefix however often a server decodes
// and normalizes the path.
func FuzzResolve(f *testing.F) {
	for _, rest := range append(safePaths[:len(safePaths):len(safePaths)], unsafePaths...) {
		f.Add("api"+rest, "a=b")
		f.Add("bare"+rest, "#@other.example")
	}
	f.Fuzz(func(t *testing.T, rest, query string) {
		route, raw, err := testRoutes.Resolve(Prefix+rest, query)
		if err != nil {
			return
		}
		if target := job.TargetOf(raw); target != "https://api.example.com" {
			t.Fatalf("%q is queued for %q", raw, target)
		}
		u, err := url.Parse(raw)
		if err != nil {
			return // the HTTP server rejects an invalid escape, and so does the client
		}
		if u.Host != "api.example.com" || u.User != nil || u.Fragment != "" || u.RawQuery != query {
			t.Fatalf("%q is sent as %#v", raw, u)
		}
		for text := u.EscapedPath(); route.URL == base; {
			if clean := path.Clean(strings.ReplaceAll(text, `\`, "/")); clean != "/v1" && !strings.HasPrefix(clean, "/v1/") {
				t.Fatalf("%q resolves to %q", raw, clean)
			}
			decoded, err := url.PathUnescape(text)
			if err != nil || decoded == text {
				break
			}
			text = decoded
		}
	})
}

func TestEscapeRawPathKeepsEncodedSlashes(t *testing.T) {
	for c := range 256 {
		raw := "/a%2Fb/" + string([]byte{byte(c)})
		u, err := url.ParseRequestURI(raw)
		if err != nil { // the server rejects such a request
			continue
		}
		if u.RawPath = EscapeRawPath(u.RawPath); !strings.HasPrefix(u.EscapedPath(), "/a%2Fb/") {
			t.Errorf("%q became %q", raw, u.EscapedPath())
		}
	}
}
