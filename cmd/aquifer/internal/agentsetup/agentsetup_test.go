package agentsetup

import (
	"strings"
	"testing"
)

func TestBaseURLCompletesTheTargetsPath(t *testing.T) {
	for target, want := range map[string]string{
		"":                             "/v1",
		"http://gpu:8000/":             "/v1",
		"http://gpu:8000/v1":           "",
		"https://api.groq.com":         "/openai/v1",
		"https://api.groq.com/openai":  "/v1",
		"https://openrouter.ai/api":    "/v1",
		"https://openrouter.ai/api/v1": "",
	} {
		if got := (Options{Routes: map[string]string{"r": target}}).route("r").OpenAIURL; got != "/via/r"+want {
			t.Errorf("%s: got %s, want /via/r%s", target, got, want)
		}
	}
}

func TestAgentGetsItsProvidersRouteOrElseACompatibleOne(t *testing.T) {
	text, err := Text(Options{Routes: map[string]string{"a": "https://api.groq.com", "b": "http://gpu", "c": "https://api.openai.com"}})
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]bool{
		`base_url = "/via/c/v1"`:          true,
		`"ANTHROPIC_BASE_URL": "/via/b"`:  true,
		`"ANTHROPIC_MODEL": "YOUR-MODEL"`: true,
		"Gemini":                          false,
		"export":                          false,
	} {
		if strings.Contains(text, part) != want {
			t.Errorf("has %s: want %t in:\n%s", part, want, text)
		}
	}
}
