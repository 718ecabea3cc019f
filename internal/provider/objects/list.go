package objects

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
)

// largePage is a page size that all providers accept.
const largePage = 100

// Page is a page of a list of OpenAI, Anthropic or Google.
type Page struct {
	// Refs has the object of each entry.
	Refs []Ref

	kind    string
	members map[string]json.RawMessage
	name    string // of the member with the entries
	entries []json.RawMessage
}

// ParsePage parses the response to a List. It drops the members that it does not know, because they may describe any object.
func ParsePage(kind string, body []byte) (*Page, error) {
	p := &Page{kind: kind}
	if err := json.Unmarshal(body, &p.members); err != nil {
		return nil, err
	}
	for name, value := range p.members {
		switch {
		case slices.Contains([]string{"object", "has_more", "first_id", "last_id", "next_page", "nextPageToken"}, name):
		case p.name == "" && (name == "data" || name == kind || name == "operations"):
			p.name = name
			if err := json.Unmarshal(value, &p.entries); err != nil {
				return nil, err
			}
		default:
			delete(p.members, name)
		}
	}
	for _, entry := range p.entries {
		var e struct{ ID, Name string }
		if err := json.Unmarshal(entry, &e); err != nil {
			return nil, err
		}
		p.Refs = append(p.Refs, Ref{kind, cmp.Or(e.ID, googleID(kind, e.Name))})
	}
	return p, nil
}

// HasProviderForm reports whether the page has the members by which a list of OpenAI or Anthropic differs from most others.
func (p *Page) HasProviderForm() bool {
	return string(p.members["object"]) == `"list"` || p.members["first_id"] != nil
}

// Advance changes the page's query into that of the next page, and reports whether there is one. Call it before Filter.
func (p *Page) Advance(query url.Values, anthropic bool) bool {
	for member, names := range map[string][2]string{"nextPageToken": {"pageToken", "pageSize"}, "next_page": {"page", "limit"}} {
		var token string
		if json.Unmarshal(p.members[member], &token) == nil && token != "" && !query.Has("after_id") && !query.Has("before_id") {
			query.Set(names[0], token)
			query.Set(names[1], cmp.Or(query.Get(names[1]), strconv.Itoa(largePage))) // a token cannot continue a page that Filter has cut
			return true
		}
	}
	if string(p.members["has_more"]) != "true" || len(p.Refs) == 0 {
		return false
	}
	cursor, from := "after", p.Refs[len(p.Refs)-1]
	if goesBack(query) {
		cursor, from = "before", p.Refs[0]
	}
	if anthropic {
		cursor += "_id"
	}
	query.Set(cursor, from.ID)
	query.Set("limit", strconv.Itoa(max(len(p.Refs), largePage)))
	return true
}

func goesBack(query url.Values) bool {
	return query.Has("before_id") || query.Has("before") && !query.Has("after")
}

// Filter keeps the entries that pass a test, up to the limit in the client's query. It passes the objects that those issue, such as
// a batch's output file, to found, and returns the page as JSON.
func (p *Page) Filter(query url.Values, keep func(Ref) bool, found func(Ref)) []byte {
	entries, refs := []json.RawMessage{}, []Ref{}
	scanner := NewScanner(Operation{Kind: p.kind}, found)
	for i, ref := range p.Refs {
		if keep(ref) {
			entries, refs = append(entries, p.entries[i]), append(refs, ref)
			_, _ = scanner.Write(p.entries[i])
		}
	}
	if limit, _ := strconv.Atoi(query.Get("limit")); limit > 0 && limit < len(refs) {
		start := 0
		if goesBack(query) {
			start = len(refs) - limit
		}
		entries, refs = entries[start:start+limit], refs[start:start+limit]
		p.replace("has_more", true)
	}
	var first, last *string
	if len(refs) > 0 {
		first, last = &refs[0].ID, &refs[len(refs)-1].ID
	}
	p.Refs, p.entries = refs, entries
	p.replace("first_id", first)
	p.replace("last_id", last)
	p.replace(p.name, entries)
	body, _ := json.Marshal(p.members) // they are valid JSON
	return body
}

func (p *Page) replace(name string, value any) {
	if p.members[name] != nil {
		p.members[name], _ = json.Marshal(value) // a flag, a string or valid JSON
	}
}
