package openapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"path"
	"testing"
)

// The types in this file hold the parts of the document that its reference shows.

type spec struct {
	Security        []map[string][]string
	Tags            []struct{ Name, Description string }
	Paths, Webhooks ordered[pathItem]
	Components      struct {
		Parameters, Headers      map[string]parameter
		RequestBodies, Responses map[string]message
		Schemas                  map[string]*schema
	}
}

type pathItem struct {
	Summary, Description          string
	Parameters                    []parameter
	Post, Get, Put, Patch, Delete *operation
}

type operation struct {
	Tags                 []string
	Summary, Description string
	Security             *[]map[string][]string
	Parameters           []parameter
	RequestBody          *message
	Responses            ordered[message]
}

// parameter is a parameter or a response header.
type parameter struct {
	Ref                   reference `json:"$ref"`
	Name, In, Description string
	Required              bool
	Schema                *schema
}

// message is a request body or a response.
type message struct {
	Ref         reference `json:"$ref"`
	Description string
	Headers     ordered[parameter]
	Content     ordered[struct{ Schema *schema }]
}

type schema struct {
	Ref                  reference `json:"$ref"`
	Type                 any       // a name, or a list of names
	Description          string
	Enum                 []any
	Default              any
	Minimum, Maximum     *float64
	MaxLength, MaxItems  int
	Required             []string
	Properties           ordered[*schema]
	Items                *schema
	AdditionalProperties valueSchema
	AllOf, AnyOf, OneOf  []*schema
	Events               ordered[string] `json:"x-events"`
}

// reference is the value of $ref.
type reference string

func (r reference) name() string { return path.Base(string(r)) }

// valueSchema is the value of additionalProperties. It holds nil for true and false.
type valueSchema struct{ schema *schema }

func (v *valueSchema) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if dec.PeekKind() != '{' {
		return dec.SkipValue()
	}
	return json.UnmarshalDecode(dec, &v.schema)
}

// ordered is a JSON object whose members keep their order.
type ordered[T any] []member[T]

type member[T any] struct {
	name  string
	value T
}

func (o *ordered[T]) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	for dec.PeekKind() != '}' {
		var m member[T]
		if err := json.UnmarshalDecode(dec, &m.name); err != nil {
			return err
		}
		if err := json.UnmarshalDecode(dec, &m.value); err != nil {
			return err
		}
		*o = append(*o, m)
	}
	_, err := dec.ReadToken()
	return err
}

func readSpec(t *testing.T) (s spec) {
	t.Helper()
	data, err := Document()
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &s, json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	return s
}
