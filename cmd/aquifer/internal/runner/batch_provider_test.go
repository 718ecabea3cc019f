package runner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/batchrun"
)

func TestBatchFindsTheProvidersAPI(t *testing.T) {
	for _, c := range []struct{ model, provider, environ, want string }{
		{"gpt-4o", "", "OPENAI_API_KEY=k", "/via/openai/v1 <nil>"},
		{"gpt-4o", "", "", "OPENAI_API_KEY must be set"},
		{"gpt-4o", "", "AZURE_OPENAI_ENDPOINT=https://a.example/", "/openai/v1 <nil>"},
		{"claude-x", "", "ANTHROPIC_API_KEY=k OPENAI_API_KEY=k", "/via/anthropic/v1 <nil>"},
		{"claude-x", "", "OPENAI_BASE_URL=https://gateway.example/api/v1", "/api/v1 <nil>"},
		{"claude-x", "", "ANTHROPIC_BASE_URL=https://gateway.example/claude", "/claude/v1 <nil>"},
		{"gemini-x", "", "GOOGLE_API_KEY=k", "/via/gemini/v1beta/openai <nil>"},
		{"llama", "", "OPENAI_API_BASE=http://localhost:8000", "/v1 auto"},
		{"llama", "groq", "GROQ_API_KEY=k", "/via/groq/openai/v1 <nil>"},
		{"llama", "together", "", "TOGETHER_BASE_URL must be"},
		{"llama", "grok", "", "--provider must be"},
	} {
		environ := strings.Fields(c.environ)
		if c.provider == "" {
			c.provider = ProviderOf(c.model, environ)
		}
		env := newEnvironment(environ)
		p, _ := newPlan(Options{batch: true}, env)
		got, err := p.batchPath(c.provider, env)
		for name := range p.config.section("routes") {
			got += fmt.Sprint(" ", p.config.section("routes").section(name)["maxconcurrent"])
		}
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestARouteGetsNoOtherProvidersAPIKey(t *testing.T) {
	environ := []string{"OPENAI_API_KEY=openai", "OWN_API_KEY=own"}
	for route, want := range map[string]string{"openai": "Bearer openai", "llm": "Bearer openai", "own": "Bearer own", "groq": ""} {
		if got := RouteHeader(route, batchrun.OpenAI, environ).Get("Authorization"); got != want {
			t.Errorf("%s: got %q, want %q", route, got, want)
		}
	}
}
