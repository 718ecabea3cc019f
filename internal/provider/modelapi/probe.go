package modelapi

import (
	"encoding/json/jsontext"
	"strings"
)

// probes lists the smallest request that runs a model, by the end of an endpoint's path. The first match wins. A server that rejects
// one body as invalid may accept the next.
var probes = []struct {
	suffixes []string
	bodies   []string // without the braces and the model
}{
	{[]string{"/chat/completions"}, []string{greeting + `,"max_tokens":1`, greeting + `,"max_completion_tokens":16`}},
	{[]string{"/completions"}, []string{`"prompt":"Hi","max_tokens":1`}},
	{[]string{"/messages"}, []string{greeting + `,"max_tokens":1`}},
	{[]string{"/responses"}, []string{`"input":"Hi","max_output_tokens":16,"store":false`}},
	{[]string{"/embeddings", "/api/embed"}, []string{`"input":"Hi"`}},
	{[]string{"/rerank"}, []string{`"query":"Hi","documents":["Hi"]`}},
	{[]string{"/api/chat"}, []string{greeting + `,"options":{"num_predict":1}`}},
	{[]string{"/api/generate"}, []string{`"prompt":"Hi","options":{"num_predict":1}`}},
	{
		[]string{":generateContent", ":streamGenerateContent"},
		[]string{`"contents":[{"role":"user","parts":[{"text":"Hi"}]}],"generationConfig":{"maxOutputTokens":1}`},
	},
}

const greeting = `"messages":[{"role":"user","content":"Hi"}]`

// ProbeBodies returns the bodies of a POST to url that runs a model for about one token, in the order in which to try them. It
// returns nil if the endpoint is unknown or has no cheap request, such as one for images.
func ProbeBodies(url, model string) (bodies [][]byte) {
	path, _, _ := strings.Cut(url, "?")
	start := "{"
	if from, to := pathModel(url); from == to {
		quoted, _ := jsontext.AppendQuote(nil, model)
		start = `{"model":` + string(quoted) + ","
	}
	for _, p := range probes {
		for _, suffix := range p.suffixes {
			if !strings.HasSuffix(path, suffix) {
				continue
			}
			for _, fields := range p.bodies {
				bodies = append(bodies, []byte(start+fields+"}"))
			}
			return bodies
		}
	}
	return nil
}
