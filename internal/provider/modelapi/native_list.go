package modelapi

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/url"
	"slices"
	"strings"
)

// The native model lists of Ollama and Gemini have one form: an array "models" of objects with a "name".

// NativeListRequest reports whether a GET of a path asks for a native list.
func NativeListRequest(path string) bool {
	path, _, _ = strings.Cut(path, "?")
	return slices.Contains([]string{"/api/tags", "/api/ps", "/v1beta/models", "/v1alpha/models"}, path)
}

// ParseNativeList is ParseList for a native list. Each ID is the entry's name, and Entry is in the native form.
func ParseNativeList(body []byte) (models []Model, next string, ok bool) {
	var page struct {
		Models        []jsontext.Value `json:"models"`
		NextPageToken string           `json:"nextPageToken"`
	}
	if json.Unmarshal(body, &page) != nil {
		return nil, "", false
	}
	if page.Models == nil && len(body) > len("{}\n") { // Gemini omits an empty array
		return nil, "", false
	}
	for _, entry := range page.Models {
		var e struct {
			Name string `json:"name"`
		}
		if json.Unmarshal(entry, &e) != nil || e.Name == "" {
			return nil, "", false
		}
		models = append(models, Model{ID: e.Name, Entry: entry})
	}
	if page.NextPageToken != "" {
		next = "pageToken=" + url.QueryEscape(page.NextPageToken)
	}
	return models, next, true
}

// RenameNative returns the entries that a backend's models setting allows, under the route's names.
func RenameNative(list []Model, names map[string]string) (renamed []Model) {
	for _, m := range list {
		own := strings.TrimPrefix(m.ID, "models/")
		prefix := strings.TrimSuffix(m.ID, own)
		for name, configured := range names {
			if configured = cmp.Or(configured, name); own != configured && own != configured+":latest" {
				continue
			}
			var entry map[string]jsontext.Value
			_ = json.Unmarshal(m.Entry, &entry) // ParseNativeList has checked it
			entry["name"], _ = json.Marshal(prefix + name)
			if entry["model"] != nil { // Ollama repeats the name
				entry["model"] = entry["name"]
			}
			if body, err := json.Marshal(entry, json.Deterministic(true)); err == nil {
				renamed = append(renamed, Model{ID: prefix + name, Entry: body})
			}
		}
	}
	return renamed
}

// FormatNativeList returns a complete native list, or nil if there are no models.
func FormatNativeList(models []Model) []byte {
	if len(models) == 0 {
		return nil
	}
	entries := make([]jsontext.Value, len(models))
	for i, m := range models {
		entries[i] = m.Entry
	}
	body, _ := json.Marshal(map[string]any{"models": entries}) // every entry is valid JSON
	return body
}
