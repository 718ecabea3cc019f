package modelapi

import (
	"net/http"
	"testing"
)

func TestWhichErrorsMayDifferBetweenBackends(t *testing.T) {
	html := http.Header{"Content-Type": {"text/html"}}
	for _, tt := range []struct {
		name             string
		status           int
		header           http.Header
		body             string
		backendKey, want bool
	}{
		{"unknown code", 400, nil, openAI("Arrearage", "Access denied"), true, true},
		{"short context without an API key", 400, nil, plain("maximum context length is 4096 tokens"), false, true},
		{"the backend's API key", 403, nil, plain("no credits"), true, true},
		{"the client's API key", 403, nil, plain("no credits"), false, false},
		{"a proxy's page", 403, html, "<html>Forbidden</html>", false, true},
		{"content", 400, nil, openAI("content_filter", "filtered"), true, false},
		{"usage", 400, nil, `{"error":{"message":"no"},"usage":{"prompt_tokens":9}}`, true, false},
		{"rate limit", 403, http.Header{"Retry-After": {"5"}}, plain("slow down"), true, false},
		{"conflict", 409, nil, plain("conflict"), true, false},
	} {
		if got := MayDiffer(tt.status, tt.header, []byte(tt.body), tt.backendKey); got != tt.want {
			t.Errorf("%s: got %v", tt.name, got)
		}
	}
}
