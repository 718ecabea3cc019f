package batchrun

import (
	"cmp"
	"encoding/json/v2"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// lengthReason is OpenAI's finish_reason at the token limit.
const lengthReason = "length"

// completion has the fields of OpenAI's and Anthropic's responses that a row shows.
type completion struct {
	Choices []struct {
		Message struct {
			Content any    `json:"content"`
			Refusal string `json:"refusal"`
		} `json:"message"`
		FinishReason string `json:"finish_reason"`
	} `json:"choices,omitempty"`
	Content    any    `json:"content"`
	StopReason string `json:"stop_reason,omitempty"`
	Status     string `json:"status,omitempty"` // of the Responses API
	Usage      struct {
		Prompt     *int64 `json:"prompt_tokens,omitzero"`
		Completion *int64 `json:"completion_tokens,omitzero"`
		Input      *int64 `json:"input_tokens,omitzero"`
		Output     *int64 `json:"output_tokens,omitzero"`
	} `json:"usage"`
}

// completionIn returns the completion in a result. It is empty for a failure, and for a response in another format.
func completionIn(r batchwire.Result) (c completion) {
	if r.Response != nil {
		_ = json.Unmarshal(r.Response.Body, &c, lenient)
	}
	return c
}

// completionOf returns a response that gives the same cells again.
func completionOf(answer, reason, input, output string) []byte {
	parse := func(text string) *int64 {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return &n
		}
		return nil
	}
	c := completion{Content: answer, StopReason: reason}
	c.Usage.Input, c.Usage.Output = parse(input), parse(output)
	body, _ := json.Marshal(c, lenient) // it has only strings and numbers
	return body
}

// text returns the answer, and why the model has stopped.
func (c completion) text() (answer, reason string) {
	content, reason := c.Content, c.StopReason
	if len(c.Choices) > 0 {
		content, reason = c.Choices[0].Message.Content, cmp.Or(c.Choices[0].Message.Refusal, c.Choices[0].FinishReason)
	}
	answer, _ = content.(string)
	blocks, _ := content.([]any)
	for _, block := range blocks {
		fields, _ := block.(map[string]any)
		text, _ := fields["text"].(string)
		answer += text
	}
	return answer, reason
}

// isCutOff reports whether the response ends at the request's token limit.
func (c completion) isCutOff() bool {
	for _, choice := range c.Choices {
		if choice.FinishReason == lengthReason {
			return true
		}
	}
	return c.StopReason == "max_tokens" || c.StopReason == lengthReason || c.Status == "incomplete"
}

// tokens returns the input and output tokens, or nil for a number that the response lacks.
func (c completion) tokens() (input, output *int64) {
	return cmp.Or(c.Usage.Prompt, c.Usage.Input), cmp.Or(c.Usage.Completion, c.Usage.Output)
}
