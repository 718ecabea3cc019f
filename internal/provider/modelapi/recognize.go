package modelapi

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
)

// Match is how far the method and the URL of a request show that it addresses a model API.
type Match uint8

// The matches, from the weakest.
const (
	// NoMatch means that no body can make the request a model call.
	NoMatch Match = iota
	// UnknownPath is a POST to any other path. Servers that imitate a provider choose their own paths.
	UnknownPath
	// CommonPath is a POST to a path that both model APIs and others have, such as /messages.
	CommonPath
	// ModelPath is a path of a model API.
	ModelPath
)

// MatchURL classifies a request without its body. url may be relative to a base URL, and versioned is set if that has a version.
func MatchURL(method, url string, versioned bool) Match {
	if llm.RunsModel(method, url, func() bool { return false }) {
		return ModelPath
	}
	path, query, _ := strings.Cut(url, "?")
	azure := strings.Contains(path, "/openai/") && strings.Contains(query, "api-version=")
	switch start, end := queryModel(url); {
	case azure, start < end, hasModelResource(path, versioned):
		return ModelPath
	case method == http.MethodGet && (path == "/models" || NativeListRequest(path)): // only the backends' responses can tell
		return ModelPath
	case deletesModel(method, path):
		return CommonPath
	case method != http.MethodPost:
		return NoMatch
	case takesModel(path), runsLoadedModel(path), llm.RunsModel(method, url, func() bool { return true }):
		return CommonPath
	}
	return UnknownPath
}

// HasVersion reports whether a base URL has an API's version, such as /v1.
func HasVersion(baseURL string) bool {
	path, _, _ := strings.Cut(baseURL, "?")
	return version.MatchString(path)
}

func isVersion(segment string) bool {
	numbered := len(segment) > 1 && segment[0] == 'v' && isNumber(segment[1:2])
	return numbered && !strings.Contains(segment, ".")
}

func isNumber(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// hasModelResource reports whether a path has a provider's ID, or a provider's resource directly after its version. No provider
// numbers its objects.
func hasModelResource(path string, afterVersion bool) bool {
	for rest := strings.TrimPrefix(path, "/"); rest != ""; {
		var segment string
		segment, rest, _ = strings.Cut(rest, "/")
		next, _, _ := strings.Cut(rest, "/")
		switch {
		case afterVersion && isModelResource(segment, next) && !isNumber(next):
			return true
		case isCollection(segment) && providerID.MatchString(next) && !strings.Contains(next, "."):
			return true
		case segment == "models" && strings.Contains(next, ":"), segment == "cachedContents", segment == "fine_tuning":
			return true
		}
		versionedPrefix := afterVersion && segment == "openai"
		afterVersion = isVersion(segment) || versionedPrefix
	}
	return false
}

func isModelResource(segment, next string) bool {
	switch segment, _, _ = strings.Cut(segment, ":"); segment { // Google: files:register
	case "models", "completions", "embeddings", "rerank", "moderations", "realtime", "audio":
		return true
	case "chat":
		return next == "completions"
	case "messages":
		return next == "batches" || next == "count_tokens"
	}
	return isCollection(segment)
}

func lastSegment(path string) string {
	path = strings.TrimSuffix(path, "/")
	return path[strings.LastIndexByte(path, '/')+1:]
}

// takesModel reports whether a path is that of a call that names a model, but may have no prompt in JSON.
func takesModel(path string) bool {
	switch lastSegment(path) {
	case "count_tokens", "input_tokens", "tokenize", "detokenize", "edits", "variations", "videos":
		return true
	case "show", "pull", "push", "create": // Ollama
		return strings.HasSuffix(strings.TrimSuffix(path, lastSegment(path)), "/api/")
	}
	return false
}

// runsLoadedModel reports whether a path is one at which llama.cpp, SGLang or TGI take a prompt without a model.
func runsLoadedModel(path string) bool {
	switch lastSegment(path) {
	case "completion", "completions", "infill", "generate", "encode", "embed", "embedding", "embeddings", "rerank", "reranking":
		return true
	}
	return false
}

// barePrompts lists the members that hold the prompt at such a path. Their values may be numbers, which memberScanner skips.
var barePrompts = bytes.Fields([]byte(`"prompt" "input" "inputs" "input_ids" "input_prefix" "content" "text" "texts" "documents"`))

// MatchBody reports whether the decoded body of a request with an UnknownPath or a CommonPath makes it a model call. That takes a
// conversation, a provider's ID, or two of these: a model API's path, a model and a prompt.
func MatchBody(m Match, url string, body []byte) bool {
	if firstToken(body) != '{' {
		start, end := formModel(body)
		return m == CommonPath && start < end
	}
	path, _, _ := strings.Cut(url, "?")
	if runsLoadedModel(path) && slices.ContainsFunc(barePrompts, func(name []byte) bool { return bytes.Contains(body, name) }) {
		return true
	}
	start, end := pathModel(url)
	hasModel, hasPrompt := m == CommonPath && start < end, m == CommonPath
	for s := (memberScanner{text: body}); (!hasModel || !hasPrompt) && s.next(); {
		field := s.name
		if s.depth > 1 {
			field = s.parent
		}
		switch string(field) {
		case "model":
			hasModel = hasModel || s.depth == 1
		case "messages", "contents":
			if string(s.name) == "role" {
				return true
			}
			hasPrompt = true
		case "prompt", "input", "inputs", "instances", "query", "queries", "text", "texts", "text_1", "document", "documents":
			hasPrompt = true
		case "previous_response_id", "input_file_id", "assistant_id":
			if providerID.Match(s.value) {
				return true
			}
		}
	}
	return hasModel && hasPrompt
}

// FromSDK reports whether a request header, in canonical form, shows that the client is a model provider's SDK.
func FromSDK(name, value string) bool {
	if name != "User-Agent" {
		return name == "Anthropic-Version" || strings.HasPrefix(name, "Openai-")
	}
	product, _, _ := strings.Cut(value, "/")
	return strings.HasSuffix(product, "OpenAI") || strings.HasPrefix(product, "ollama") || product == "google-genai-sdk"
}
