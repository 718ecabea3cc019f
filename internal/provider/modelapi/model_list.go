package modelapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Model is an entry of a model list.
type Model struct {
	ID string
	// Owner is the entry's owned_by, or "".
	Owner string
	// Aliases are other names under which the server probably accepts the model.
	Aliases []string
	// Entry is the server's own JSON object in the form of OpenAI or Anthropic. It may be nil.
	Entry jsontext.Value
	// Gemini marks a model from a list in Gemini's form, whose clients do not accept the result of FormatList.
	Gemini bool
}

// versioned matches a name with a suffix that a request may omit: Ollama's default tag, or the date of a snapshot.
var versioned = regexp.MustCompile(`^(.+)(:latest|-20\d{6})$`)

// ParseList parses a page of a model list in the form of OpenAI, Anthropic or Gemini. next is the query for the next page, or "".
// ok is false for any other body, such as that of an API whose "models" are cars.
func ParseList(body []byte) (models []Model, next string, ok bool) {
	var page struct {
		Object  string           `json:"object"`
		Data    []jsontext.Value `json:"data"`
		HasMore bool             `json:"has_more"`
		LastID  string           `json:"last_id"`
		Google  []struct {
			Name string `json:"name"`
		} `json:"models"`
		NextPageToken string `json:"nextPageToken"`
	}
	if json.Unmarshal(body, &page) != nil {
		return nil, "", false
	}
	for _, entry := range page.Data {
		if m, isModel := parseEntry(entry); isModel {
			models = append(models, m)
		}
	}
	if page.HasMore && page.LastID != "" {
		next = "after_id=" + url.QueryEscape(page.LastID)
	}
	if models != nil {
		return models, next, true
	}
	for _, m := range page.Google {
		if id, isModel := strings.CutPrefix(m.Name, "models/"); isModel {
			models = append(models, Model{ID: id, Gemini: true})
		}
	}
	if page.NextPageToken != "" {
		next = "pageToken=" + url.QueryEscape(page.NextPageToken)
	}
	return models, next, models != nil || page.Object == "list" && len(page.Data) == 0
}

func parseEntry(entry jsontext.Value) (_ Model, ok bool) {
	var e struct {
		ID            string         `json:"id"`
		Object        string         `json:"object"`
		Type          string         `json:"type"`
		OwnedBy       string         `json:"owned_by"`
		Parent        string         `json:"parent"`
		ContextLength jsontext.Value `json:"context_length"` // OpenRouter has no object and no type
		Aliases       []string       `json:"aliases"`        // llama.cpp and Mistral
	}
	if json.Unmarshal(entry, &e) != nil || e.ID == "" {
		return Model{}, false
	}
	if isModel := e.Object == "model" || e.Type == "model" || e.ContextLength != nil; !isModel {
		return Model{}, false
	}
	m := Model{ID: e.ID, Owner: e.OwnedBy, Aliases: e.Aliases, Entry: entry}
	if e.OwnedBy == sglangOwner && e.Parent != "" { // a LoRA adapter
		m.Aliases = append(m.Aliases, e.Parent+":"+e.ID)
	}
	if match := versioned.FindStringSubmatch(e.ID); match != nil {
		m.Aliases = append(m.Aliases, match[1])
	}
	if short, isGemini := strings.CutPrefix(e.ID, "models/"); isGemini {
		m.Aliases = append(m.Aliases, short)
	}
	return m, true
}

// FormatList returns a complete model list that the SDKs of both OpenAI and Anthropic accept.
func FormatList(models []Model) []byte {
	data := make([]jsontext.Value, len(models))
	for i, m := range models {
		data[i] = FormatModel(m)
	}
	list := map[string]any{"object": "list", "data": data, "has_more": false, "first_id": nil, "last_id": nil}
	if len(models) > 0 {
		list["first_id"], list["last_id"] = models[0].ID, models[len(models)-1].ID
	}
	body, _ := json.Marshal(list, json.Deterministic(true)) // every value is valid JSON
	return body
}

// FormatModel returns the server's entry under m.ID, with a default for each field that either SDK requires.
func FormatModel(m Model) []byte {
	var own map[string]jsontext.Value
	_ = json.Unmarshal(m.Entry, &own) // the defaults serve without an entry
	entry := map[string]any{
		"object": "model", "created": 0, "owned_by": "system",
		"type": "model", "created_at": time.Unix(0, 0).UTC(), "display_name": m.ID, "lifecycle": "active",
	}
	for name, value := range own {
		entry[name] = value
	}
	entry["id"] = m.ID
	body, _ := json.Marshal(entry, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	return body
}

// ListRequest reports whether a GET of a path asks for a model list or for one model in the form of OpenAI and Anthropic. id is ""
// for the list.
func ListRequest(path string) (id string, ok bool) {
	path, _, _ = strings.Cut(path, "?")
	prefix, rest, found := strings.Cut(path, "/models")
	atAPIRoot := found && (prefix == "" || strings.HasSuffix(prefix, "/v1"))
	if !atAPIRoot || rest != "" && rest[0] != '/' {
		return "", false
	}
	id, err := url.PathUnescape(strings.Trim(rest, "/"))
	return id, err == nil
}

var version = regexp.MustCompile(`/v\d+((alpha|beta)\d*)?(/openai)?(/|$)`)

// ListPaths returns the paths under a server's base URL at which its model list may be, the likeliest first. called is the path
// of a client's request, or "".
func ListPaths(baseURL, called string) []string {
	called, _, _ = strings.Cut(called, "?")
	paths := []string{"/v1/models", "/models"}
	if u, err := url.Parse(baseURL); err == nil && version.MatchString(u.Path) {
		slices.Reverse(paths)
	}
	at := version.FindStringIndex(called)
	if at == nil {
		return paths
	}
	sibling := strings.TrimSuffix(called[:at[1]], "/") + "/models"
	return append([]string{sibling}, slices.DeleteFunc(paths, func(path string) bool { return path == sibling })...)
}
