package llm

import "strconv"

// counter is a kind of tokens that a response may report.
type counter uint8

const (
	// The following counters do not overlap.
	inputTokens counter = iota
	toolTokens          // the results of a provider's own tools, which the model reads
	cacheWriteTokens
	cacheReadTokens
	outputTokens
	thoughtTokens

	totalTokens
	cachedTokens    // a part of inputTokens
	reasoningTokens // a part of outputTokens

	// usageObject.result converts the following counters.
	promptTokens // includes the cache
	completionTokens
	reusedTokens // llama.cpp's cached tokens, which its input omits

	counters
	noCounter
)

// counterOf returns the counter for a quoted name in a usage object.
func counterOf(name []byte) counter {
	switch string(name) {
	case `"prompt_tokens"`: // OpenAI's chat completions and embeddings
		return promptTokens
	case `"completion_tokens"`:
		return completionTokens
	// OpenAI's responses and Anthropic, then Gemini's generateContent, its interactions, Bedrock and llama.cpp.
	case `"input_tokens"`, `"promptTokenCount"`, `"total_input_tokens"`, `"inputTokens"`, `"prompt_n"`:
		return inputTokens
	case `"output_tokens"`, `"candidatesTokenCount"`, `"responseTokenCount"`, `"total_output_tokens"`, `"outputTokens"`, `"predicted_n"`:
		return outputTokens
	case `"total_tokens"`, `"totalTokenCount"`, `"totalTokens"`:
		return totalTokens
	case `"toolUsePromptTokenCount"`, `"total_tool_use_tokens"`:
		return toolTokens
	case `"thoughtsTokenCount"`, `"total_thought_tokens"`:
		return thoughtTokens
	case `"cache_creation_input_tokens"`, `"cacheWriteInputTokens"`: // Anthropic, Bedrock
		return cacheWriteTokens
	case `"cache_read_input_tokens"`, `"cacheReadInputTokens"`:
		return cacheReadTokens
	case `"cached_tokens"`, `"cachedContentTokenCount"`, `"total_cached_tokens"`:
		return cachedTokens
	case `"reasoning_tokens"`:
		return reasoningTokens
	case `"cache_n"`:
		return reusedTokens
	}
	return noCounter
}

// counts holds the counters that a response has reported.
type counts struct {
	tokens   [counters]uint32
	reported uint16 // a bit for each counter
}

func (c *counts) has(k counter) bool    { return c.reported&(1<<k) != 0 }
func (c *counts) get(k counter) float64 { return float64(c.tokens[k]) }

func (c *counts) set(k counter, tokens float64) {
	c.tokens[k] = uint32(min(tokens, maxTokens))
	c.reported |= 1 << k
}

// addText adds text to a counter if it is a plausible number of tokens.
func (c *counts) addText(k counter, text string) {
	if text == "" || text == "null" { // an error would allocate
		return
	}
	if n, err := strconv.ParseFloat(text, 64); err == nil && n >= 0 && n <= maxTokens {
		c.set(k, c.get(k)+n)
	}
}

func (c *counts) add(other counts) {
	for k := range counters {
		if other.has(k) {
			c.set(k, c.get(k)+other.get(k))
		}
	}
}

// update replaces the counters that later reports.
func (c *counts) update(later counts) {
	for k := range counters {
		if later.has(k) {
			c.set(k, later.get(k))
		}
	}
}

// found reports whether there is a total or one of its terms.
func (c *counts) found() bool { return c.reported&(1<<(totalTokens+1)-1) != 0 }

// usage also counts what only the total includes. That is the reasoning at some providers, and the input of a reranker.
func (c *counts) usage() Usage {
	u := Usage{c.get(inputTokens) + c.get(toolTokens) + c.get(cacheWriteTokens), c.get(outputTokens) + c.get(thoughtTokens)}
	rest := max(c.get(totalTokens)-u.Input-u.Output-c.get(cacheReadTokens), 0)
	if c.has(inputTokens) {
		u.Output += rest
	} else {
		u.Input += rest
	}
	return u
}
