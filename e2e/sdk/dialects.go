package main

import (
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"time"
)

// reply is the text of every successful response, and of every page of a list.
const reply = "Hello there"

// A dialect is the wire format of one provider.
type dialect struct {
	name            string
	base            string         // the path that the SDK's base URL must include
	path            *regexp.Regexp // its group is the model, unless the body names the model
	plain           string         // the response body; $MODEL and $TOKENS are replaced
	events          []string       // the streamed response
	rejectionStatus int
	report          func(http.Header, *quota)
	throttle        func(m *model, wait time.Duration) *rejection
}

type rejection struct {
	header http.Header
	body   string
	want   []string // what the client's error must contain
}

func roundUp(d, unit time.Duration) string { return strconv.Itoa(int((d + unit - 1) / unit)) }

func whole(f float64) string { return strconv.Itoa(int(f)) }

const (
	openAIHead  = `{"id":"chatcmpl-1","created":1,"model":"$MODEL","object":"chat.completion`
	openAIUsage = `"usage":{"prompt_tokens":8,"completion_tokens":$TOKENS,"total_tokens":$TOKENS}}`
)

var openAI = &dialect{
	name: "openai", base: "/v1", path: regexp.MustCompile(`^/v1/chat/completions()$`),
	plain: openAIHead + `","choices":[{"index":0,"message":{"role":"assistant","content":"Hello there"},"finish_reason":"stop"}],` + openAIUsage,
	events: []string{
		"data: " + openAIHead + `.chunk","choices":[{"index":0,"delta":{"role":"assistant","content":"Hello"}}]}` + "\n\n",
		"data: " + openAIHead + `.chunk","choices":[{"index":0,"delta":{"content":" there"}}]}` + "\n\n",
		"data: " + openAIHead + `.chunk","choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}` + "\n\ndata: [DONE]\n\n",
	},
	rejectionStatus: http.StatusTooManyRequests,
	report: func(h http.Header, q *quota) {
		for name, l := range map[string]limit{"requests": q.requests, "tokens": q.tokens} {
			h.Set("X-Ratelimit-Limit-"+name, whole(l.size))
			h.Set("X-Ratelimit-Remaining-"+name, whole(l.left))
			h.Set("X-Ratelimit-Reset-"+name, l.wait(l.size).Round(time.Millisecond).String())
		}
	},
	throttle: func(m *model, wait time.Duration) *rejection {
		kind := "tokens"
		if m.quota.requests.left < 1 {
			kind = "requests"
		}
		return &rejection{
			header: http.Header{"Retry-After": {roundUp(wait, time.Second)}, "Retry-After-Ms": {roundUp(wait, time.Millisecond)}},
			body: fmt.Sprintf(`{"error":{"message":"Rate limit reached for %s on %s per min. Please try again in %s.",`+
				`"type":%[2]q,"param":null,"code":"rate_limit_exceeded"}}`, m.model, kind, wait.Round(time.Millisecond)),
		}
	},
}

func anthropicEvent(name, fields string) string {
	return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q%s}\n\n", name, fields)
}

const anthropicHead = `{"id":"msg_1","type":"message","role":"assistant","model":"$MODEL",`

var anthropic = &dialect{
	name: "anthropic", path: regexp.MustCompile(`^/v1/messages()$`),
	plain: anthropicHead + `"content":[{"type":"text","text":"Hello there"}],"stop_reason":"end_turn","usage":{"input_tokens":8,"output_tokens":$TOKENS}}`,
	events: []string{
		anthropicEvent("message_start", `,"message":`+anthropicHead+`"content":[],"usage":{"input_tokens":8,"output_tokens":1}}`) +
			anthropicEvent("content_block_start", `,"index":0,"content_block":{"type":"text","text":""}`),
		anthropicEvent("content_block_delta", `,"index":0,"delta":{"type":"text_delta","text":"Hello there"}`),
		anthropicEvent("content_block_stop", `,"index":0`) +
			anthropicEvent("message_delta", `,"delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":$TOKENS}`) +
			anthropicEvent("message_stop", ""),
	},
	rejectionStatus: http.StatusTooManyRequests,
	report: func(h http.Header, q *quota) {
		for name, l := range map[string]limit{"requests": q.requests, "output-tokens": q.tokens} {
			left := l.left
			if name != "requests" {
				left = math.Round(left/1000) * 1000 // Anthropic reports tokens to the nearest thousand
			}
			h.Set("Anthropic-Ratelimit-"+name+"-Limit", whole(l.size))
			h.Set("Anthropic-Ratelimit-"+name+"-Remaining", whole(left))
			h.Set("Anthropic-Ratelimit-"+name+"-Reset", l.at.Add(l.wait(l.size)).Round(time.Second).UTC().Format(time.RFC3339))
		}
	},
	throttle: func(_ *model, wait time.Duration) *rejection {
		return &rejection{
			header: http.Header{"Retry-After": {roundUp(wait, time.Second)}, "X-Should-Retry": {"true"}},
			body:   `{"type":"error","error":{"type":"rate_limit_error","message":"This request would exceed the rate limit for your organization."}}`,
		}
	},
}

func geminiText(text, finish string) string {
	return `{"candidates":[{"content":{"role":"model","parts":[{"text":"` + text + `"}]}` + finish + `}],` +
		`"usageMetadata":{"promptTokenCount":8,"candidatesTokenCount":$TOKENS,"totalTokenCount":$TOKENS},"modelVersion":"$MODEL"}`
}

// geminiRejection states the wait as Gemini does: exactly in the message, and truncated to seconds in RetryInfo.
func geminiRejection(period string, wait time.Duration) *rejection {
	const message = "You exceeded your current quota, please check your plan and billing details."
	return &rejection{want: []string{message}, body: fmt.Sprintf(
		`{"error":{"code":429,"message":"%s\nPlease retry in %fs.","status":"RESOURCE_EXHAUSTED","details":[`+
			`{"@type":"type.googleapis.com/google.rpc.QuotaFailure","violations":[{"quotaId":"GenerateRequestsPer%sPerProjectPerModel"}]},`+
			`{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"%ds"}]}}`, message, wait.Seconds(), period, wait/time.Second)}
}

var gemini = &dialect{
	name: "gemini", path: regexp.MustCompile(`^/v1(?:beta)?/models/(.+):(?:generate|streamGenerate)Content$`),
	plain: geminiText(reply, `,"finishReason":"STOP"`),
	events: []string{
		"data: " + geminiText("Hello", "") + "\r\n\r\n",
		"data: " + geminiText(" there", `,"finishReason":"STOP"`) + "\r\n\r\n",
	},
	rejectionStatus: http.StatusTooManyRequests,
	report:          func(http.Header, *quota) {}, // Gemini sends no rate-limit headers
	throttle:        func(_ *model, wait time.Duration) *rejection { return geminiRejection("Minute", wait) },
}

const gitHubRejection = `{"message":"API rate limit exceeded for user ID 1.","status":"403"}`

// gitHub lists the issues of a repository, whose name takes the place of the model.
var gitHub = &dialect{
	name: "github", path: regexp.MustCompile(`^/repos/example/(.+)/issues$`),
	plain:           `[{"id":1,"number":1,"title":"Hello there"}]`,
	rejectionStatus: http.StatusForbidden,
	report: func(h http.Header, q *quota) {
		h.Set("X-Ratelimit-Limit", whole(q.requests.size))
		h.Set("X-Ratelimit-Remaining", whole(q.requests.left))
		h.Set("X-Ratelimit-Used", whole(q.requests.size-q.requests.left))
		h.Set("X-Ratelimit-Reset", roundUp(q.requests.end.Sub(time.Unix(0, 0)), time.Second))
		h.Set("X-Ratelimit-Resource", "core")
	},
	throttle: func(*model, time.Duration) *rejection { return &rejection{body: gitHubRejection} },
}
