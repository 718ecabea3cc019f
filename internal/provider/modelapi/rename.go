package modelapi

import (
	"bytes"
	"encoding/json/jsontext"
	neturl "net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// WithModel returns a request with another model. The model is in the path (Gemini, Azure, Bedrock), in the query of a realtime
// session, or else in the field "model" of a JSON object or a multipart form. Every other byte stays, and body itself is not modified.
func WithModel(url string, body []byte, model string) (string, []byte) {
	if start, end := pathModel(url); start < end {
		// Gemini's embedding requests repeat the model in the body, and the two must agree.
		old := "models/" + url[start:end]
		body = replaceModels(body, "models/"+model, func(m *member) bool { return m.depth <= 2 && string(m.value) == old })
		return url[:start] + neturl.PathEscape(model) + url[end:], body
	}
	if start, end := queryModel(url); start < end {
		return url[:start] + neturl.QueryEscape(model) + url[end:], body
	}
	if start, end := formModel(body); start < end && firstToken(body) != '{' {
		return url, slices.Concat(body[:start], []byte(model), body[end:])
	}
	return url, replaceModels(body, model, func(m *member) bool { return m.depth == 1 })
}

// UnmeteredModel returns the model of a request that needs one but uses no tokens, so that llm.Estimate reports none. It returns ""
// for any other request.
func UnmeteredModel(url string, body []byte) string {
	if start, end := queryModel(url); start < end {
		model, _ := neturl.QueryUnescape(url[start:end])
		return model
	}
	path, _, _ := strings.Cut(url, "?")
	switch path[strings.LastIndexAny(path, "/:")+1:] {
	case "countTokens", "computeTokens", "batchGenerateContent", "asyncBatchEmbedContent", "predictLongRunning":
		start, end := pathModel(url)
		return url[start:end]
	case "delete":
		if strings.HasSuffix(path, "/api/delete") {
			return llm.ManagedModel(body)
		}
	case "count_tokens", "input_tokens", "tokenize", "detokenize":
		for s := (memberScanner{text: body}); s.next(); {
			if s.depth == 1 && string(s.name) == "model" {
				return string(s.value)
			}
		}
	}
	return ""
}

// queryModel returns the bounds of the model in the URL of a realtime session. They are equal for any other URL.
func queryModel(url string) (start, end int) {
	path, query, _ := strings.Cut(url, "?")
	if !strings.HasSuffix(path, "/realtime") {
		return 0, 0
	}
	start = len(path) + len("?")
	for parameter := range strings.SplitSeq(query, "&") {
		if strings.HasPrefix(parameter, "model=") {
			return start + len("model="), start + len(parameter)
		}
		start += len(parameter) + len("&")
	}
	return 0, 0
}

// pathModel returns the bounds of the model in a URL's path. They are equal if it names none.
func pathModel(url string) (start, end int) {
	path, _, _ := strings.Cut(url, "?")
	path = strings.TrimRight(path, "/")
	last := strings.LastIndexByte(path, '/') + 1
	if colon := strings.LastIndexByte(path, ':'); colon > last { // models/NAME:generateContent
		return last, colon
	}
	for _, prefix := range []string{"/deployments/", "/model/"} {
		_, rest, _ := strings.Cut(path, prefix)
		if name, _, hasAction := strings.Cut(rest, "/"); hasAction {
			start = len(path) - len(rest)
			return start, start + len(name)
		}
	}
	return 0, 0
}

// formModel returns the bounds of the field "model" in a multipart form. They are equal if there is none.
func formModel(body []byte) (start, end int) {
	_, part, _ := bytes.Cut(body, []byte(`form-data; name="model"`))
	_, rest, _ := bytes.Cut(part, []byte("\r\n\r\n"))
	start = len(body) - len(rest)
	return start, start + max(bytes.Index(rest, []byte("\r\n")), 0)
}

// replaceModels replaces the values of the members named "model" that match.
func replaceModels(body []byte, model string, matches func(*member) bool) []byte {
	if firstToken(body) != '{' {
		return body
	}
	var out []byte
	copied := 0
	for s := (memberScanner{text: body}); s.next(); {
		if string(s.name) == "model" && matches(&s.member) {
			out = append(out, body[copied:s.start]...)
			out = append(out, escapeJSON(model)...)
			copied = s.start + len(s.value)
		}
	}
	if out == nil {
		return body
	}
	return append(out, body[copied:]...)
}

func escapeJSON(s string) []byte {
	quoted, _ := jsontext.AppendQuote(nil, s) // replaces invalid UTF-8
	return quoted[1 : len(quoted)-1]
}
