package runner

import (
	"maps"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func planFor(t *testing.T, o Options, environ ...string) (*plan, environment) {
	t.Helper()
	env := newEnvironment(environ)
	p, err := newPlan(o, env)
	if err != nil {
		t.Fatal(err)
	}
	p.apply(env, "http://node")
	return p, env
}

func TestBaseURLs(t *testing.T) {
	for _, c := range []struct{ environ, dotenv, variable, want string }{
		{"", "", "OPENAI_BASE_URL", "http://node/via/openai/api.openai.com/v1"},
		{"", "", "ANTHROPIC_BASE_URL", "http://node/via/anthropic/api.anthropic.com"},
		{"", "", "GOOGLE_GEMINI_BASE_URL", "http://node/via/gemini/generativelanguage.googleapis.com"},
		{"", "", "GOOGLE_VERTEX_BASE_URL", ""},
		{"", "", "GROQ_BASE_URL", "http://node/via/groq/api.groq.com"},
		{"", "", "CO_API_URL", "http://node/via/cohere-sdk/api.cohere.com"},
		{"", "", "MISTRAL_BASE_URL", ""},
		{"OPENAI_BASE_URL=https://example.com/api/v1", "", "OPENAI_BASE_URL", "http://node/via/openai-100680/example.com/api/v1"},
		{"OPENAI_BASE_URL=https://a:b@example.com", "", "OPENAI_BASE_URL", "https://a:b@example.com"},
		{"AZURE_OPENAI_ENDPOINT=https://example.com/", "", "AZURE_OPENAI_ENDPOINT", "http://node/via/azure-100680/example.com/"},
		{"AZURE_OPENAI_ENDPOINT=https://example.com/", "", "OPENAI_BASE_URL", ""},
		{"", "A=b\nexport OPENAI_BASE_URL=https://example.com", "OPENAI_BASE_URL", ""},
		{"", "# OPENAI_BASE_URL=https://example.com", "OPENAI_BASE_URL", "http://node/via/openai/api.openai.com/v1"},
		{"http_proxy=http://proxy NO_PROXY=a", "", "no_proxy", "a,127.0.0.1"},
	} {
		t.Chdir(t.TempDir())
		_ = os.WriteFile(".env", []byte(c.dotenv), 0o600)
		if _, env := planFor(t, Options{}, strings.Fields(c.environ)...); env[c.variable] != c.want {
			t.Errorf("%+v: got %q", c, env[c.variable])
		}
	}
}

// With the default target, the key for another provider would go to OpenAI.
func TestABaseURLInAnyDotenvFileOfTheCommandIsLeftAlone(t *testing.T) {
	for file, command := range map[string]string{
		"../.env": "python", ".env.local": "node", "sub/.env": "python sub/eval.py", "prod.env": "node --env-file=prod.env",
	} {
		dir := t.TempDir() + "/work"
		_ = os.MkdirAll(dir+"/sub", 0o700)
		t.Chdir(dir)
		_ = os.WriteFile("sub/eval.py", nil, 0o600)
		_ = os.WriteFile(file, []byte("OPENAI_BASE_URL=https://example.com"), 0o600)
		p, env := planFor(t, Options{Command: strings.Fields(command)})
		if env["OPENAI_BASE_URL"] != "" || len(p.warnings) != 1 || !strings.Contains(p.warnings[0], strings.TrimPrefix(file, "..")) {
			t.Errorf("%s: got %q and the warnings %q", file, env["OPENAI_BASE_URL"], p.warnings)
		}
	}
}

func TestANestedRunHasTheSameTargetsAndNode(t *testing.T) {
	outer, env := planFor(t, Options{}, "OPENAI_BASE_URL=https://example.com/v1", "HTTPS_PROXY=http://proxy")
	inner, innerEnv := planFor(t, Options{}, env.list()...)
	if !maps.Equal(inner.bindings, outer.bindings) || !maps.Equal(innerEnv, env) {
		t.Errorf("outer: %v, %v\ninner: %v, %v", outer.bindings, env, inner.bindings, innerEnv)
	}
}

func TestTheFileAndTheLatestFlagsSetTheLimits(t *testing.T) {
	t.Chdir(t.TempDir())
	_ = os.WriteFile("a.yaml", []byte(`Routes: {openai: {url: "https://api.openai.com", rps: 1, max_wait: 5}, my-api: {url: "https://example.com"}}`), 0o600)
	first, env := planFor(t, Options{Config: "a.yaml"})
	if env["OPENAI_BASE_URL"] != "http://node/via/openai/api.openai.com/v1" || env["MY_API_BASE_URL"] != "http://node/via/my-api-100680/example.com" {
		t.Errorf("environment: %v", env)
	}
	second, _ := planFor(t, Options{RPS: "2"})
	a, _ := yaml.Marshal(first.config)
	b, _ := yaml.Marshal(second.config)
	text, err := mergeConfigs([]string{string(a), string(b)})
	var merged document
	_ = yaml.Unmarshal(text, &merged)
	want := document{"url": "https://api.openai.com", "rps": "2", "maxwait": 5, "resumefor": "60s"}
	if err != nil || !maps.Equal(merged.section("routes").section("openai"), want) || len(merged.section("routes")) != 7 {
		t.Errorf("%v:\n%s", err, text)
	}
}

func TestCommandWaitsOutNoOutageUnlessItsFileSaysSo(t *testing.T) {
	for file, want := range map[string]any{"{}": 0, "defaults: {hold_while_down: 5m}": "5m"} {
		text, err := mergeConfigs([]string{file})
		var merged document
		_ = yaml.Unmarshal(text, &merged)
		if err != nil || !maps.Equal(merged.section("defaults"), document{"holdwhiledown": want}) {
			t.Errorf("%s: %v:\n%s", file, err, text)
		}
	}
}

func TestRouteWithSeveralBackends(t *testing.T) {
	t.Chdir(t.TempDir())
	_ = os.WriteFile("a.yaml", []byte(`routes:
  openai: {urls: ["http://a.test/", "http://b.test"]}
  llm: {urls: ["http://a.test/v1", "http://b.test/v2"]}
  gpu: {pool: gpu}
  anthropic: {urls: "http://a.test"}`), 0o600)
	p, env := planFor(t, Options{Config: "a.yaml"})
	for variable, want := range map[string]string{"OPENAI_BASE_URL": "a.test/v1", "LLM_BASE_URL": "a.test/v1"} {
		name, path, _ := strings.Cut(strings.TrimPrefix(env[variable], "http://node/via/"), "/")
		if route := p.config.section("routes").section(name); path != want || route["urls"] == nil || route["url"] != nil {
			t.Errorf("%s is %q, with the route %v", variable, env[variable], route)
		}
	}
	if env["GPU_BASE_URL"]+env["ANTHROPIC_BASE_URL"] != "" || len(p.warnings) != 2 {
		t.Errorf("environment %v, warnings %q", env, p.warnings)
	}
}
