package modelapi

import (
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
