package modelapi

import (
	"encoding/json/jsontext"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

func TestModelListForms(t *testing.T) {
	for _, tt := range []struct {
		name, body, names, next string
		ok                      bool
	}{
		{"OpenAI", `{"object":"list","data":[{"id":"a","object":"model"},{"id":"b","object":"model"}]}`, "a b", "", true},
		{"Anthropic", `{"data":[{"id":"c-20250929","type":"model"}],"has_more":true,"last_id":"c"}`, "c-20250929 c", "after_id=c", true},
		{"Gemini", `{"models":[{"name":"models/g"}],"nextPageToken":"t="}`, "g", "pageToken=t%3D", true},
		{"Gemini for OpenAI", `{"data":[{"id":"models/g","object":"model"}]}`, "models/g g", "", true},
		{"Ollama", `{"object":"list","data":[{"id":"l:latest","object":"model"}]}`, "l:latest l", "", true},
		{"Ollama without models", `{"object":"list","data":null}`, "", "", true},
		{"llama.cpp", `{"models":[{"name":"models/a"}],"data":[{"id":"a","object":"model","aliases":["b"]}]}`, "a b", "", true},
		{"OpenRouter", `{"data":[{"id":"x/y","context_length":8}]}`, "x/y", "", true},
		{"cars", `{"data":[{"id":"golf"}],"models":[{"name":"polo"}]}`, "", "", false},
		{"HTML", `<html>`, "", "", false},
	} {
		models, next, ok := ParseList([]byte(tt.body))
		var names []string
		for _, m := range models {
			names = append(append(names, m.ID), m.Aliases...)
		}
		if strings.Join(names, " ") != tt.names || next != tt.next || ok != tt.ok {
			t.Errorf("%s: got %q, %q, %v", tt.name, names, next, ok)
		}
	}
}

func TestFormattedModelKeepsTheServersFieldsUnderItsNewName(t *testing.T) {
	got := string(FormatList([]Model{{ID: "large", Entry: jsontext.Value(`{"id":"large-eu","created":7,"max_model_len":4096}`)}}))
	const want = `{"data":[{"created":7,"created_at":"1970-01-01T00:00:00Z","display_name":"large","id":"large","lifecycle":"active",` +
		`"max_model_len":4096,"object":"model","owned_by":"system","type":"model"}],` +
		`"first_id":"large","has_more":false,"last_id":"large","object":"list"}`
	if got != want {
		t.Errorf("got %s", got)
	}
}

func TestListRequest(t *testing.T) {
	for path, want := range map[string]string{
		"/v1/models?limit=5": "", "/models/": "", "/openai/v1/models/org%2Fa": "org/a", "/v1/models/org/a": "org/a",
	} {
		if id, ok := ListRequest(path); !ok || id != want {
			t.Errorf("%s: got %q, %v", path, id, ok)
		}
	}
	for _, path := range []string{"/v1beta/models", "/cars/models", "/v1/modelsx"} {
		if _, ok := ListRequest(path); ok {
			t.Errorf("%s is taken for a model list", path)
		}
	}
}

func TestListPaths(t *testing.T) {
	for _, tt := range []struct{ base, called, want string }{
		{"http://v1", "", "/v1/models /models"},
		{"http://h/openai/v1", "/chat/completions", "/models /v1/models"},
		{"http://h", "/v1/messages", "/v1/models /models"},
		{"http://h", "/openai/v1/responses", "/openai/v1/models /v1/models /models"},
		{"http://h", "/v1beta/models/g:generateContent", "/v1beta/models /v1/models /models"},
		{"http://h", "/v1beta/openai/chat/completions", "/v1beta/openai/models /v1/models /models"},
	} {
		if got := strings.Join(ListPaths(tt.base, tt.called), " "); got != tt.want {
			t.Errorf("%s %s: got %s, want %s", tt.base, tt.called, got, tt.want)
		}
	}
}

func TestProbesAreSmallRequestsForTheModel(t *testing.T) {
	for url := range strings.FieldsSeq(`/v1/chat/completions /v1/completions /v1/messages?beta=true /v1/responses /v1/embeddings /v1/rerank
		/api/chat /api/generate /v1beta/models/m:streamGenerateContent?alt=sse /openai/deployments/m/chat/completions`) {
		bodies := ProbeBodies(url, "m")
		if bodies == nil {
			t.Errorf("%s has no probe", url)
		}
		for _, body := range bodies {
			if e := llm.Estimate(http.MethodPost, url, body); !jsontext.Value(body).IsValid() || e.Model != "m" || e.MaxOutput > 16 {
				t.Errorf("%s: got %s", url, body)
			}
		}
	}
	if bodies := ProbeBodies("/v1/images/generations", "m"); bodies != nil {
		t.Errorf("an image is no cheap probe, got %s", bodies)
	}
}
