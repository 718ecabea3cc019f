package llmsim

import (
	"fmt"
	"net/http"
	"time"
)

// Cohere is the Format and the LimitStyle of version 2 of Cohere's chat. It reports no limits, and a rejection states no wait.
type Cohere struct{}

// Match implements Format.
func (Cohere) Match(path string) (string, bool) { return "", path == "/v2/chat" }

// Body implements Format.
func (Cohere) Body(c *Call) string {
	return fmt.Sprintf(`{"id":%q,"message":{"role":"assistant","content":[{"type":"text","text":%s}]},%s}`, c.ID, quote(c.Text...), cohereEnd(c))
}

// Events implements Format. It has a write for each piece of text, and one for the end.
func (Cohere) Events(c *Call) (events []string) {
	start := anthropicEvent("message-start", fmt.Sprintf(`,"id":%q,"delta":{"message":{"role":"assistant"}}`, c.ID)) +
		anthropicEvent("content-start", `,"index":0,"delta":{"message":{"content":{"type":"text","text":""}}}`)
	for _, piece := range c.Text {
		events = append(events, anthropicEvent("content-delta", `,"index":0,"delta":{"message":{"content":{"text":`+quote(piece)+`}}}`))
	}
	events = append(events, anthropicEvent("content-end", `,"index":0`)+anthropicEvent("message-end", `,"delta":{`+cohereEnd(c)+`}`))
	events[0] = start + events[0]
	return events
}

func cohereEnd(c *Call) string {
	tokens := fmt.Sprintf(`{"input_tokens":%d,"output_tokens":%d}`, c.InputTokens, c.OutputTokens)
	return fmt.Sprintf(`"finish_reason":"COMPLETE","usage":{"billed_units":%s,"tokens":%[1]s}`, tokens)
}

func (Cohere) report(http.Header, *Quota) {}

func (Cohere) reject(*Call, *Quota, time.Duration) *Rejection {
	return &Rejection{Body: `{"message":"You are past the per minute request limit, please wait and try again later."}`}
}
