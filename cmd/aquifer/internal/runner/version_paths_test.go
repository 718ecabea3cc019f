package runner

import (
	"net/http/httptest"
	"testing"
)

func TestARouteServesItsPathsWithAndWithoutTheVersion(t *testing.T) {
	p, _ := planFor(t, Options{}, inProject(t, ".env", "GROQ_BASE_URL=https://api.groq.com/openai/v1\nCEREBRAS_BASE_URL=https://api.cerebras.ai/v1"))
	s := &session{VersionPaths: p.versionPaths}
	for path, want := range map[string]string{
		"/via/groq/chat/completions":           "/via/groq/openai/v1/chat/completions",
		"/via/groq/openai/v1/chat/completions": "/via/groq/openai/v1/chat/completions",
		"/via/cerebras/chat/completions":       "/via/cerebras/v1/chat/completions",
		"/via/cerebras/v1/models":              "/via/cerebras/v1/models",
		"/via/openai/models":                   "/via/openai/models",
	} {
		r := httptest.NewRequestWithContext(t.Context(), "POST", path, nil)
		if s.addVersion(r); r.URL.Path != want {
			t.Errorf("%s: got %s, want %s", path, r.URL.Path, want)
		}
	}
}
