package main

import (
	"fmt"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

type toolCall struct{ name, arguments string }

// toolCallFormat is a Format whose streams hold a tool call in place of text.
type toolCallFormat struct {
	llmsim.Format
	toolCall
}

func (f toolCallFormat) Events(c *llmsim.Call) []string {
	event := func(name, fields string, args ...any) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q%s}\n\n", name, fmt.Sprintf(fields, args...))
	}
	in, out := c.InputTokens, c.OutputTokens
	switch f.Format.(type) {
	case llmsim.OpenAIResponses:
		kind, field := "function_call", "arguments"
		if !strings.HasPrefix(f.arguments, "{") {
			kind, field = "custom_tool_call", "input"
		}
		item := fmt.Sprintf(`{"id":"fc_%s","call_id":"call_%[1]s","type":%q,"status":"completed","name":%q,%q:%q}`,
			c.ID, kind, f.name, field, f.arguments)
		response := fmt.Sprintf(`"id":"resp_%s","object":"response","created_at":1790000000,"model":%q`, c.ID, c.Model)
		return []string{
			event("response.created", `,"response":{%s}`, response),
			event("response.output_item.added", `,"output_index":0,"item":%s`, item),
			event("response.output_item.done", `,"output_index":0,"item":%s`, item),
			event("response.completed", `,"response":{%s,"output":[%s],"usage":{"input_tokens":%d,"output_tokens":%d,"total_tokens":%d}}`,
				response, item, in, out, in+out),
		}
	case llmsim.Anthropic:
		return []string{
			event("message_start", `,"message":{"id":"msg_%s","role":"assistant","model":%q,"content":[],"usage":{"input_tokens":%d}}`, c.ID, c.Model, in),
			event("content_block_start", `,"index":0,"content_block":{"type":"tool_use","id":"toolu_%s","name":%q,"input":{}}`, c.ID, f.name),
			event("content_block_delta", `,"index":0,"delta":{"type":"input_json_delta","partial_json":%q}`, f.arguments),
			event("content_block_stop", `,"index":0`),
			event("message_delta", `,"delta":{"stop_reason":"tool_use"},"usage":{"output_tokens":%d}`, out) + event("message_stop", ""),
		}
	case llmsim.Gemini:
		return []string{fmt.Sprintf(`data: {"candidates":[{"content":{"role":"model","parts":[{"functionCall":{"name":%q,"args":%s}}]},`+
			`"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":%d,"candidatesTokenCount":%d,"totalTokenCount":%d}}`+"\r\n\r\n",
			f.name, f.arguments, in, out, in+out)}
	}
	// The tool call's ID has vLLM's form, which resembles that of a stored completion.
	call := fmt.Sprintf(`data: {"id":"chatcmpl-%s","object":"chat.completion.chunk","choices":[{"index":0,"delta":{"role":"assistant",`+
		`"tool_calls":[{"index":0,"id":"chatcmpl-tool-%[1]s","type":"function","function":{"name":%q,"arguments":%q}}]}}]}`+"\n\n",
		c.ID, f.name, f.arguments)
	text := f.Format.Events(c)
	return []string{call, strings.Replace(text[len(text)-1], `"stop"`, `"tool_calls"`, 1)}
}
