// Package openapi validates the OpenAPI document that a node serves, and checks the examples in the manual against it.
package openapi

import (
	"io"
	"net/http"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// load returns the document that a node serves.
func load(t *testing.T) *openapi3.T {
	t.Helper()
	var data []byte
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		resp, err := (&http.Client{Transport: f.Transport("caller.test")}).Get(f.Node("one").URL() + "/openapi.json")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if data, err = io.ReadAll(resp.Body); err != nil {
			t.Fatal(err)
		}
	})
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
