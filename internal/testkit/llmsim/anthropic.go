package llmsim

import (
	"fmt"
	"math"
	"net/http"
	"time"
)

// Anthropic is the Format and the LimitStyle of Anthropic's messages. It reports a quota's tokens as output tokens.
type Anthropic struct{}

// Match implements Format.
func (Anthropic) Match(path string) (string, bool) { return "", path == "/v1/messages" }

// Body implements Format.
func (Anthropic) Body(c *Call) string {
	return anthropicMessage(c, `"content":[{"type":"text","text":`+quote(c.Text...)+`}],"stop_reason":"end_turn"`, c.OutputTokens)
}

// Events implements Format. It has a write for each piece of text, and one for the end.
func (Anthropic) Events(c *Call) (events []string) {
	start := anthropicEvent("message_start", `,"message":`+anthropicMessage(c, `"content":[]`, 1)) +
		anthropicEvent("content_block_start", `,"index":0,"content_block":{"type":"text","text":""}`)
	for _, piece := range c.Text {
		events = append(events, anthropicEvent("content_block_delta", `,"index":0,"delta":{"type":"text_delta","text":`+quote(piece)+`}`))
	}
	events = append(events, anthropicEvent("content_block_stop", `,"index":0`)+
		anthropicEvent("message_delta", fmt.Sprintf(`,"delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":%d}`, c.OutputTokens))+
		anthropicEvent("message_stop", ""))
	events[0] = start + events[0]
	return events
}

func anthropicMessage(c *Call, content string, outputTokens int) string {
	return fmt.Sprintf(`{"id":"msg_%s","type":"message","role":"assistant","model":%s,%s,"usage":{"input_tokens":%d,"output_tokens":%d}}`,
		c.ID, quote(c.Model), content, c.InputTokens, outputTokens)
}

func anthropicEvent(name, fields string) string {
	return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q%s}\n\n", name, fields)
}

func (Anthropic) report(h http.Header, q *Quota) {
	for name, l := range map[string]Limit{"requests": q.Requests, "output-tokens": q.Tokens} {
		left := l.left
		if name != "requests" {
			left = math.Round(left/1000) * 1000 // Anthropic reports tokens to the nearest thousand
		}
		h.Set("Anthropic-Ratelimit-"+name+"-Limit", whole(l.size))
		h.Set("Anthropic-Ratelimit-"+name+"-Remaining", whole(left))
		h.Set("Anthropic-Ratelimit-"+name+"-Reset", l.at.Add(l.wait(l.size)).Round(time.Second).UTC().Format(time.RFC3339))
	}
}

func (Anthropic) reject(_ *Call, _ *Quota, wait time.Duration) *Rejection {
	return &Rejection{
		Header: http.Header{"Retry-After": {roundUp(wait, time.Second)}, "X-Should-Retry": {"true"}},
		Body:   `{"type":"error","error":{"type":"rate_limit_error","message":"This request would exceed the rate limit for your organization."}}`,
	}
}
