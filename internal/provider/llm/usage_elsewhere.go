package llm

import "bytes"

// tail holds the last bytes of a body. Ollama, Cohere, TGI and Bedrock's InvokeModelWithResponseStream have no flat usage object, but end
// with their counts. Reading them there spares every other body a second search.
type tail [256]byte

func (t *tail) add(p []byte) {
	p = p[max(len(p)-len(t), 0):]
	copy(t[:], t[len(p):])
	copy(t[len(t)-len(p):], p)
}

// countNames has the names under which a server reports its input and output.
type countNames struct{ input, output string }

var (
	tailNames = []countNames{
		{`"prompt_eval_count"`, `"eval_count"`}, {`"inputTokenCount"`, `"outputTokenCount"`}, {`"input_length"`, `"generated_tokens"`},
	}
	cohereNames = []countNames{{`"input_tokens"`, `"output_tokens"`}}
	// headerNames has those of Bedrock's InvokeModel and of TGI.
	headerNames = []countNames{{"X-Amzn-Bedrock-Input-Token-Count", "X-Amzn-Bedrock-Output-Token-Count"}, {"X-Prompt-Tokens", "X-Generated-Tokens"}}
)

func (t *tail) counts() counts {
	text, names := t[:], tailNames
	if _, units, cohere := bytes.Cut(text, []byte(`"billed_units"`)); cohere {
		text, names = units, cohereNames
	}
	c := firstCounts(names, func(name string) string { return numberIn(text, name) })
	c.addText(cachedTokens, numberIn(text, `"prompt_eval_cached_count"`))
	return c
}

// numberIn returns the text of a member that is a number, or "".
func numberIn(text []byte, name string) string {
	_, rest, _ := bytes.Cut(text, []byte(name))
	rest = bytes.TrimLeft(rest, ": ")
	return string(rest[:max(bytes.IndexAny(rest, ",} \r\n"), 0)])
}

// firstCounts returns the counts under the first names that have a value.
func firstCounts(all []countNames, valueOf func(name string) string) (c counts) {
	for _, names := range all {
		c.addText(inputTokens, valueOf(names.input))
		c.addText(outputTokens, valueOf(names.output))
		if c.found() {
			break
		}
	}
	return c
}
