package modelapi

import (
	"encoding/json/v2"
	"net/http"
	"regexp"
	"strings"
)

// maxRemovalBytes exceeds the size of a request without a prompt.
const maxRemovalBytes = 1024

// OllamaName returns the name of a model without the default tag.
func OllamaName(model string) string { return strings.TrimSuffix(model, ":latest") }

// OllamaSizes returns the bytes of each model in a native list, by OllamaName.
func OllamaSizes(list []Model) map[string]int64 {
	sizes := make(map[string]int64, len(list))
	for _, m := range list {
		var entry struct {
			Size int64 `json:"size"`
		}
		_ = json.Unmarshal(m.Entry, &entry) // the size is then 0
		sizes[OllamaName(m.ID)] = entry.Size
	}
	return sizes
}

func deletesModel(method, path string) bool {
	return method == http.MethodDelete && strings.HasSuffix(path, "/api/delete")
}

func isOllamaGeneration(path string) bool {
	return strings.HasSuffix(path, "/api/chat") || strings.HasSuffix(path, "/api/generate")
}

// RemovesModel reports whether a request asks Ollama to delete a model, or to unload it.
func RemovesModel(method, url string, body []byte) bool {
	path, _, _ := strings.Cut(url, "?")
	if !isOllamaGeneration(path) || len(body) > maxRemovalBytes {
		return deletesModel(method, path)
	}
	var request struct {
		Prompt    string     `json:"prompt"`
		Messages  []struct{} `json:"messages"`
		KeepAlive any        `json:"keep_alive"`
	}
	if json.Unmarshal(body, &request) != nil {
		return false
	}
	switch request.KeepAlive {
	case 0.0, "0", "0s":
		return request.Prompt == "" && len(request.Messages) == 0
	}
	return false
}

// RemovalBody returns a body that suits both kinds of request of RemovesModel.
func RemovalBody(model string) []byte {
	return []byte(`{"model":"` + string(escapeJSON(model)) + `","keep_alive":0}`)
}

var toolList = regexp.MustCompile(`"tools"\s*:\s*\[\s*\{`)

// OffersTools reports whether a request lets the model call a tool. Ollama sends nothing of a tool call until it is whole.
func OffersTools(body []byte) bool { return toolList.Match(body) }
