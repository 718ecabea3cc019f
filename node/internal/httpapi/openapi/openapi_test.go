package openapi

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/getkin/kin-openapi/openapi3"
)

func load(t *testing.T) *openapi3.T {
	t.Helper()
	data, err := Document()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(data)
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// loadStrict returns the document with unknown fields forbidden, so that an example cannot have a field that its schema lacks.
func loadStrict(t *testing.T) *openapi3.T {
	t.Helper()
	doc := load(t)
	for _, ref := range doc.Components.Schemas {
		forbidUnknownFields(ref.Value)
	}
	return doc
}

func forbidUnknownFields(s *openapi3.Schema) {
	if len(s.Properties) > 0 {
		s.AdditionalProperties.Has = new(false)
	}
	for _, property := range s.Properties {
		forbidUnknownFields(property.Value)
	}
	if s.Items != nil {
		forbidUnknownFields(s.Items.Value)
	}
}

func TestDocumentIsValid(t *testing.T) {
	doc := load(t)
	if !doc.IsOpenAPI31OrLater() {
		t.Errorf("the version is %s", doc.OpenAPI)
	}
	if err := doc.Validate(t.Context(), openapi3.EnableMultiError(), openapi3.EnableSchemaFormatValidation()); err != nil {
		t.Error(err)
	}
}

// Generators name a method after the operation ID, and a class after the tag.
func TestOperationsAreNamed(t *testing.T) {
	doc := load(t)
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			if op.OperationID == "" || op.Summary == "" || len(op.Tags) != 1 || doc.Tags.Get(op.Tags[0]) == nil {
				t.Errorf("%s %s needs an operationId, a summary and one declared tag", method, path)
			}
		}
	}
}

func TestOwnExamplesFit(t *testing.T) {
	doc := loadStrict(t)
	if err := doc.Validate(t.Context(), openapi3.EnableMultiError()); err != nil {
		t.Fatal(err)
	}
	delete(doc.Components.Schemas["Receipt"].Value.Properties, "duplicate")
	if err := doc.Validate(t.Context()); err == nil {
		t.Error("an example with a field that the schema lacks is accepted")
	}
}

func TestAssemble(t *testing.T) {
	const first = "paths: {/b: {x: &one 1, z: *one}}\ncomponents: {schemas: {B: [true]}}"
	for _, tt := range []struct{ name, second, want string }{
		{
			"shared mappings", "paths: {/a: '2'}\ncomponents: {schemas: {A: 0.5}}",
			`{"paths":{"/b":{"x":1,"z":1},"/a":"2"},"components":{"schemas":{"B":[true],"A":0.5}}}`,
		},
		{"repeated path", "paths: {/b: {w: 1}}", `duplicate object member name "/b"`},
		{"repeated schema", "components: {schemas: {B: {}}}", `duplicate object member name "B"`},
		{"unquoted comma", "info: {title: one, two}", "/info/two has no value"},
		{"syntax error", "info: {", "spec/2.yaml"},
	} {
		out, err := assemble(fstest.MapFS{"spec/1.yaml": {Data: []byte(first)}, "spec/2.yaml": {Data: []byte(tt.second)}})
		got := string(out)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
