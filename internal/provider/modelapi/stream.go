package modelapi

import (
	"bytes"
	"encoding/json/v2"
	"strings"
)

// AsksForStream reports whether a request to an inference server asks for a stream. It returns false for a body that it cannot read.
func AsksForStream(url string, body []byte) bool {
	var request struct {
		Stream *bool `json:"stream"`
	}
	if json.Unmarshal(body, &request) != nil {
		return false
	}
	if request.Stream != nil {
		return *request.Stream
	}
	path, _, _ := strings.Cut(url, "?")
	return isOllamaGeneration(path) // Ollama streams by default
}

// MayAskForStream is a cheap guess whether a request to any model API asks for a stream. It does not parse the body,
// and so also finds a nested member.
func MayAskForStream(url string, body []byte) bool {
	path, _, _ := strings.Cut(url, "?")
	byDefault := isOllamaGeneration(path) || strings.HasSuffix(path, ":streamGenerateContent")
	for rest, found := body, true; found; {
		_, rest, found = bytes.Cut(rest, []byte(`stream"`)) // a search that starts with a quote is slow in JSON
		value := bytes.TrimLeft(rest, ": \t\r\n")
		if bytes.HasPrefix(value, []byte("true")) {
			return true
		}
		byDefault = byDefault && !bytes.HasPrefix(value, []byte("false"))
	}
	return byDefault
}
