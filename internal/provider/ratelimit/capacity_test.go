package ratelimit_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

func TestLackOfCapacityIsThrottling(t *testing.T) {
	overload := ratelimit.Verdict{Class: ratelimit.Throttled, Overload: true}
	queueFull := ratelimit.Verdict{Class: ratelimit.Throttled, Overload: true, QueueFull: true}
	flex := ratelimit.Verdict{Class: ratelimit.Throttled}
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   ratelimit.Verdict
	}{
		{"vLLM/requests", 503, errorMessage("The engine is currently busy and cannot accept new requests."), queueFull},
		{"vLLM/tokens", 503, errorMessage("The engine has reached its prefill token backlog limit."), queueFull},
		{"SGLang/timeout", 503, `{"object":"error","message":"Request waiting timeout reached.","code":503}`, queueFull},
		{"SGLang/queue", 503, `{"object":"error","message":"The request queue is full.","code":503}`, queueFull},
		{"SGLang/priority", 503, errorMessage("The request is aborted by a higher priority request."), queueFull},
		{"Ollama", 503, `{"error":"server busy, please try again.  maximum pending requests exceeded"}`, queueFull},
		{"OpenAI/code", 503, errorCode("server_is_overloaded"), overload},
		{"OpenAI/message", 503, errorMessage("The engine is currently overloaded, please try again later"), overload},
		{"Gemini", 503, errorMessage("The model is overloaded. Please try again later."), overload},
		{"OpenAI/flex", 429, errorCode("resource_unavailable"), flex},
		{"Groq/flex", 498, errorCode("capacity_exceeded"), flex},
		{"another 498", 498, errorMessage("Invalid token."), ratelimit.Verdict{Class: ratelimit.Permanent}},
		{"another 503", 503, errorMessage("no healthy upstream"), ratelimit.Verdict{Class: ratelimit.Transient, Overload: true}},
	} {
		if got := ratelimit.Response(c.status, nil, []byte(c.body), now); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}
