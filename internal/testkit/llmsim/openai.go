package llmsim

import (
	"fmt"
	"net/http"
	"time"
)

// OpenAI is the Format and the LimitStyle of OpenAI's chat completions.
type OpenAI struct{}

// Match implements Format.
func (OpenAI) Match(path string) (string, bool) { return "", path == "/v1/chat/completions" }

// Body implements Format.
func (OpenAI) Body(c *Call) string {
	choice := `{"index":0,"message":{"role":"assistant","content":` + quote(c.Text...) + `,"refusal":null},"finish_reason":"stop"}`
	return openAIObject(c, "chat.completion", choice, openAIUsage(c))
}

// Events implements Format. It has a write for each piece of text, and one for the end.
func (OpenAI) Events(c *Call) (events []string) {
	chunk := func(choice, usage string) string {
		return "data: " + openAIObject(c, "chat.completion.chunk", choice, usage) + "\n\n"
	}
	role := `"role":"assistant",`
	for _, piece := range c.Text {
		events = append(events, chunk(`{"index":0,"delta":{`+role+`"content":`+quote(piece)+`},"logprobs":null,"finish_reason":null}`, "null"))
		role = ""
	}
	end := chunk(`{"index":0,"delta":{},"logprobs":null,"finish_reason":"stop"}`, "null")
	if c.StreamUsage {
		end += chunk("", openAIUsage(c))
	}
	return append(events, end+"data: [DONE]\n\n")
}

func openAIObject(c *Call, object, choice, usage string) string {
	return fmt.Sprintf(`{"id":"chatcmpl-%s","object":%q,"created":1790000000,"model":%s,"choices":[%s],"usage":%s}`,
		c.ID, object, quote(c.Model), choice, usage)
}

func openAIUsage(c *Call) string {
	return fmt.Sprintf(`{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d,"prompt_tokens_details":{"cached_tokens":0},`+
		`"completion_tokens_details":{"reasoning_tokens":0}}`, c.InputTokens, c.OutputTokens, c.InputTokens+c.OutputTokens)
}

func (OpenAI) report(h http.Header, q *Quota) {
	for name, l := range map[string]Limit{"requests": q.Requests, "tokens": q.Tokens} {
		h.Set("X-Ratelimit-Limit-"+name, whole(l.size))
		h.Set("X-Ratelimit-Remaining-"+name, whole(l.left))
		h.Set("X-Ratelimit-Reset-"+name, l.wait(l.size).Round(time.Millisecond).String())
	}
}

func (OpenAI) reject(c *Call, q *Quota, wait time.Duration) *Rejection {
	kind := "tokens"
	if q.Requests.left < 1 {
		kind = "requests"
	}
	return &Rejection{
		Header: http.Header{"Retry-After": {roundUp(wait, time.Second)}, "Retry-After-Ms": {roundUp(wait, time.Millisecond)}},
		Body: fmt.Sprintf(`{"error":{"message":"Rate limit reached for %s on %s per min. Please try again in %s.",`+
			`"type":%[2]q,"param":null,"code":"rate_limit_exceeded"}}`, c.Model, kind, wait.Round(time.Millisecond)),
	}
}
