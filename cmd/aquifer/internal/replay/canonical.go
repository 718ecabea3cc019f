package replay

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
	"path"
	"slices"
	"strings"
)

var (
	// modelEndpoints are the last path segments of the calls that run a model.
	modelEndpoints = []string{"completions", "responses", "messages", "embeddings", "generations"}
	// bookkeeping are the fields of such a call that the model does not see. Elsewhere they may be what the call is about.
	bookkeeping = []string{"metadata", "prompt_cache_key", "safety_identifier", "user"}
)

// CanonicalKeyOf is KeyOf for the meaning of a JSON body: white space, the order of keys and the bookkeeping fields of a model
// call do not count. It is stored, so it must never change.
func CanonicalKeyOf(method, url, contentType string, body []byte) Key {
	d := jsontext.NewDecoder(bytes.NewReader(body))
	if d.PeekKind() != '{' {
		return KeyOf(method, url, contentType, body)
	}
	members, err := readMembers(d)
	if _, end := d.ReadToken(); err != nil || end != io.EOF { // a wrapped EOF is a truncated value
		return KeyOf(method, url, contentType, body)
	}
	endpoint, _, _ := strings.Cut(url, "?")
	if slices.Contains(modelEndpoints, path.Base(endpoint)) && slices.ContainsFunc(members, func(m member) bool { return m.name == "model" }) {
		members = slices.DeleteFunc(members, func(m member) bool { return slices.Contains(bookkeeping, m.name) })
	}
	return KeyOf(method, url, "", appendObject(nil, sorted(members)))
}

// member is a member of an object, with its value in canonical form.
type member struct {
	name  string
	value []byte
}

func sorted(members []member) []member {
	slices.SortFunc(members, func(a, b member) int { return strings.Compare(a.name, b.name) })
	return members
}

func readMembers(d *jsontext.Decoder) (members []member, err error) {
	if _, err := d.ReadToken(); err != nil {
		return nil, err
	}
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return nil, err
		}
		m := member{name: token.String()}
		// A model writes the properties of a JSON Schema in their order, so that order has a meaning.
		if m.value, err = appendValue(nil, d, m.name == "properties"); err != nil {
			return nil, err
		}
		members = append(members, m)
	}
	_, err = d.ReadToken()
	return members, err
}

// appendValue appends the next value in canonical form. Numbers stay as written, because a float64 would round a large seed.
func appendValue(b []byte, d *jsontext.Decoder, keepOrder bool) ([]byte, error) {
	if d.PeekKind() == '{' {
		members, err := readMembers(d)
		if !keepOrder {
			members = sorted(members)
		}
		return appendObject(b, members), err
	}
	token, err := d.ReadToken()
	switch {
	case err != nil:
		return nil, err
	case token.Kind() == '"':
		return jsontext.AppendQuote(b, token.String())
	case token.Kind() != '[':
		return append(b, token.String()...), nil
	}
	b = append(b, '[')
	for i := 0; d.PeekKind() != ']'; i++ {
		if i > 0 {
			b = append(b, ',')
		}
		if b, err = appendValue(b, d, false); err != nil {
			return nil, err
		}
	}
	_, err = d.ReadToken()
	return append(b, ']'), err
}

func appendObject(b []byte, members []member) []byte {
	b = append(b, '{')
	for i, m := range members {
		if i > 0 {
			b = append(b, ',')
		}
		b, _ = jsontext.AppendQuote(b, m.name) // the decoder has validated it
		b = append(append(b, ':'), m.value...)
	}
	return append(b, '}')
}
