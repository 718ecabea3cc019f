package llmsim

import "fmt"

// OpenAIResponses is the Format of OpenAI's Responses API. Its LimitStyle is [OpenAI].
type OpenAIResponses struct{}

// Match implements Format.
func (OpenAIResponses) Match(path string) (string, bool) { return "", path == "/v1/responses" }

// Body implements Format.
func (OpenAIResponses) Body(c *Call) string {
	return responseObject(c, "completed", responseMessage(c, "completed", responseText(c.Text...)), responseUsage(c))
}

// Events implements Format. It has a write for each piece of text, and one for the end.
func (f OpenAIResponses) Events(c *Call) (events []string) {
	sequence := -1
	event := func(name, fields string) string {
		sequence++
		return fmt.Sprintf("event: response.%s\ndata: {\"type\":\"response.%[1]s\",\"sequence_number\":%d,%s}\n\n", name, sequence, fields)
	}
	opened := `"response":` + responseObject(c, "in_progress", "", "null")
	part := fmt.Sprintf(`"item_id":"msg_%s","output_index":0,"content_index":0,`, c.ID)
	start := event("created", opened) +
		event("in_progress", opened) +
		event("output_item.added", `"output_index":0,"item":`+responseMessage(c, "in_progress", "")) +
		event("content_part.added", part+`"part":`+responseText())
	for _, piece := range c.Text {
		events = append(events, event("output_text.delta", part+`"logprobs":[],"delta":`+quote(piece)))
	}
	events = append(events, event("output_text.done", part+`"logprobs":[],"text":`+quote(c.Text...))+
		event("content_part.done", part+`"part":`+responseText(c.Text...))+
		event("output_item.done", `"output_index":0,"item":`+responseMessage(c, "completed", responseText(c.Text...)))+
		event("completed", `"response":`+f.Body(c)))
	events[0] = start + events[0]
	return events
}

func responseObject(c *Call, status, output, usage string) string {
	return fmt.Sprintf(`{"id":"resp_%s","object":"response","created_at":1790000000,"status":%q,"error":null,"model":%s,"output":[%s],`+
		`"parallel_tool_calls":true,"tool_choice":"auto","tools":[],"usage":%s}`, c.ID, status, quote(c.Model), output, usage)
}

func responseMessage(c *Call, status, content string) string {
	return fmt.Sprintf(`{"id":"msg_%s","type":"message","status":%q,"role":"assistant","content":[%s]}`, c.ID, status, content)
}

func responseText(pieces ...string) string {
	return `{"type":"output_text","annotations":[],"text":` + quote(pieces...) + `}`
}

func responseUsage(c *Call) string {
	return fmt.Sprintf(`{"input_tokens":%d,"input_tokens_details":{"cached_tokens":0,"cache_write_tokens":0},"output_tokens":%d,`+
		`"output_tokens_details":{"reasoning_tokens":0},"total_tokens":%d}`, c.InputTokens, c.OutputTokens, c.InputTokens+c.OutputTokens)
}
