package tracing

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
)

func TestOperationAndProviderHaveTheirConventionalNames(t *testing.T) {
	for url, want := range map[string]string{
		"https://api.openai.com/v1/responses":                                       "chat openai",
		"https://api.mistral.ai/v1/embeddings":                                      "embeddings mistral_ai",
		"https://generativelanguage.googleapis.com/v1beta/models/m:generateContent": "generate_content gcp.gemini",
		"https://bedrock-runtime.us-east-1.amazonaws.com/model/m/converse":          "chat aws.bedrock",
		"http://gpu:8000/v1/completions":                                            "text_completion openai",
		"http://gpu:8000/v1/chat/completions?secret=1":                              "chat openai",
		"http://gpu:8000/v1/messages":                                               "chat anthropic",
	} {
		list := genAI(url, calls.Request{})
		if got := list[0].Value.AsString() + " " + list[1].Value.AsString(); got != want || len(list) != 2 {
			t.Errorf("%s: got %v, want %s", url, list, want)
		}
	}
}
