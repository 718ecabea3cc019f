// Package llm reads the requests and responses of language models. Estimate predicts the tokens of a request. Reader finds the real
// numbers in a response, its first output, and any error that it reports inside a 200. They understand the formats of OpenAI,
// Anthropic, Gemini, Bedrock, Cohere, Ollama, llama.cpp, SGLang and TGI, and change no byte.
package llm

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"math"
	"strconv"
)

// Request is what a request says about its tokens.
type Request struct {
	Model string
	// Flex marks a request for the spare capacity that OpenAI, Groq and Gemini sell as a service tier.
	Flex bool
	// Input is the estimated size of the prompt.
	Input float64
	// MaxOutput is the most tokens that the request lets the model generate, or 0 if it sets no limit.
	MaxOutput float64
	// CacheKey is the prompt_cache_key with which OpenAI's clients name a conversation.
	CacheKey string
}

// Resource returns the name under which the request is rate-limited, or "" if it names no model. The flex tier runs out of capacity
// while the standard one has room.
func (r Request) Resource() string {
	if r.Flex && r.Model != "" {
		return r.Model + " (flex)"
	}
	return r.Model
}

const (
	bytesPerToken = 4 // the providers' rule of thumb for English text
	// attachmentTokens stands in for an inline image or file, whose tokens have little to do with its size in base64.
	attachmentTokens = 1000
	attachmentBytes  = attachmentTokens * bytesPerToken
	// maxOutput caps MaxOutput, because clients write huge numbers to mean "no limit".
	maxOutput = 200_000
)

// UsesTokens reports whether Estimate reads the body of a request.
func UsesTokens(method, url string) bool {
	_, usesTokens := endpoint(method, url)
	return usesTokens
}

// Estimate inspects a request. Input is 0 if the request does not use the provider's token limit, whatever usage its response
// reports, and otherwise at least 1. body must be decoded.
func Estimate(method, url string, body []byte) Request {
	model, usesTokens := endpoint(method, url)
	if !usesTokens {
		return Request{}
	}
	r, ok := estimateJSON(body)
	if !ok { // such as audio in a form, which counts like an inline file
		r = Request{Model: formModel(body), Input: float64(min(1+len(body)/bytesPerToken, attachmentTokens))}
	}
	r.Model = cmp.Or(model, r.Model)
	switch parent, action := splitAction(url); {
	case onlyNamesModel(parent, action):
		return Request{Model: cmp.Or(r.Model, ManagedModel(body))}
	case generatesNothing(action):
		r.MaxOutput = 1 // 0 would mean no limit
	}
	return r
}

// ManagedModel returns the model of a request that shows, copies or changes one at Ollama, whose own client still sends "name".
func ManagedModel(body []byte) string {
	var request struct {
		Model  string `json:"model"`
		Name   string `json:"name"`
		Source string `json:"source"`
	}
	_ = json.Unmarshal(body, &request) // the server reports an invalid body
	return cmp.Or(request.Model, request.Name, request.Source)
}

// formModel returns the field "model" of a multipart form, or "".
func formModel(body []byte) string {
	_, part, _ := bytes.Cut(body, []byte(`form-data; name="model"`))
	_, value, _ := bytes.Cut(part[:min(len(part), 512)], []byte("\r\n\r\n"))
	model, _, _ := bytes.Cut(value, []byte("\r\n"))
	return string(model)
}

// estimateJSON returns false if the body is not a complete JSON object. It leaves the validation to the target, because that
// would be the largest cost of relaying a long prompt.
func estimateJSON(body []byte) (Request, bool) {
	e := estimator{choices: 1}
	start := skipSpace(body, 0)
	if start == len(body) || body[start] != '{' {
		return Request{}, false
	}
	for at := start; at < len(body); {
		end := at + 1
		switch c := body[at]; {
		case c == '"':
			if end = stringEnd(body, at); end == 0 {
				return Request{}, false
			}
			next := skipSpace(body, end)
			e.add(body[at:end], next < len(body) && body[next] == ':')
		case c == '{' || c == '[':
			e.depth++
		case c == '}' || c == ']':
			if e.depth--; e.depth == 0 {
				e.Input, e.MaxOutput = max(math.Ceil(e.Input), 1), min(e.MaxOutput*e.choices, maxOutput)
				return e.Request, true
			}
		case c == '-' || '0' <= c && c <= '9':
			for end < len(body) && inNumber(body[end]) {
				end++
			}
			e.add(body[at:end], false)
		}
		at = end
	}
	return Request{}, false
}

// skipSpace returns the index of the first byte from at on that is not white space.
func skipSpace(b []byte, at int) int {
	for at < len(b) && b[at] <= ' ' {
		at++
	}
	return at
}

func inNumber(c byte) bool {
	return '0' <= c && c <= '9' || c == '.' || c == '-' || c == '+' || c == 'e' || c == 'E'
}

// stringEnd returns the index after the JSON string that starts at b[start], or 0 if the string does not end.
func stringEnd(b []byte, start int) int {
	for end := start + 1; ; end++ {
		i := bytes.IndexByte(b[end:], '"')
		if i < 0 {
			return 0
		}
		end += i
		backslashes := 0
		for b[end-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return end + 1
		}
	}
}

// estimator accumulates a Request from the tokens of a JSON object.
type estimator struct {
	Request
	choices float64 // how many completions the request asks for
	depth   int     // open objects and arrays
	name    []byte  // the latest member name, with its quotes
	config  bool    // inside an object of parameters
}

// add counts a string or a number.
func (e *estimator) add(v []byte, isName bool) {
	switch {
	case isName:
		e.name = v
		if e.depth == 1 {
			e.config = namesConfig(v)
		} else if e.depth > 2 || !e.config { // the names in tool definitions are part of the prompt
			e.Input++
		}
	case (e.depth == 1 || e.depth == 2 && e.config) && e.parameter(v): // a parameter is not part of the prompt
	case v[0] != '"': // a prompt may be a list of token numbers
		e.Input++
	case isAttachment(e.name, v):
		e.Input += attachmentTokens
	default:
		e.Input += float64(len(v)-len(`""`)) / bytesPerToken
	}
}

// namesConfig reports whether a member holds the parameters of a request to Gemini, Bedrock, Ollama, SGLang or TGI.
func namesConfig(name []byte) bool {
	switch string(name) {
	case `"generationConfig"`, `"generation_config"`, `"inferenceConfig"`, `"options"`, `"sampling_params"`, `"parameters"`:
		return true
	}
	return false
}

// parameter stores a value that is not part of the prompt, and reports whether v was such a value.
func (e *estimator) parameter(v []byte) bool {
	if v[0] == '"' {
		switch string(e.name) {
		case `"model"`:
			e.Model = string(v[1 : len(v)-1])
		case `"prompt_cache_key"`:
			e.CacheKey = string(v[1 : len(v)-1])
		case `"service_tier"`, `"serviceTier"`:
			e.Flex = string(v) == `"flex"`
		default:
			return false
		}
		return true
	}
	n, _ := strconv.ParseFloat(string(v), 64) // infinite if it is out of range
	switch string(e.name) {
	case `"max_tokens"`, `"max_completion_tokens"`, `"max_output_tokens"`, `"maxOutputTokens"`, `"maxTokens"`, `"num_predict"`,
		`"n_predict"`, `"max_new_tokens"`:
		e.MaxOutput = max(e.MaxOutput, n)
	case `"n"`, `"candidateCount"`, `"candidate_count"`, `"n_cmpl"`:
		e.choices = min(max(n, 1), maxOutput)
	}
	return true
}

// sampleBytes is how much of a long string is enough to tell base64 from text.
const sampleBytes = 256

// isAttachment reports whether a quoted string is an image or a file: a data URL, or base64 in any member that is not for text.
func isAttachment(name, v []byte) bool {
	if len(v) <= attachmentBytes {
		return false
	}
	head := v[1:sampleBytes]
	if bytes.HasPrefix(head, []byte("data:")) {
		return bytes.Contains(head, []byte(";base64,"))
	}
	switch string(name) {
	case `"text"`, `"content"`, `"prompt"`, `"input"`:
		return false
	}
	return endsInBase64(head) && endsInBase64(v[:len(v)-1])
}

// endsInBase64 reports whether a part of a JSON string ends in either alphabet of base64, which may have escaped slashes and line breaks.
func endsInBase64(text []byte) bool {
	const alphabet = `ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_=\`
	sample := text[max(len(text)-sampleBytes, 0):]
	escapes := bytes.Count(sample, []byte(`\u`))
	asciiEscapes := bytes.Count(sample, []byte(`\u00`))                             // .NET escapes "+" and Gson "=", but Python all Chinese text
	return len(bytes.TrimRight(sample, alphabet)) == 0 && escapes <= asciiEscapes+1 // the last may be cut off
}
