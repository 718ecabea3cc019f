package batchrun

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Schema is the JSON Schema of an answer.
type Schema struct {
	text     jsontext.Value // as it is sent
	strict   bool           // it meets the rules of OpenAI's strict mode
	fields   []string       // in the file's order
	compiled *jsonschema.Schema
}

// ParseSchema reads the schema of an object, which may be wrapped as in OpenAI's response_format.
func ParseSchema(text []byte) (*Schema, error) {
	members, err := membersOf(text)
	if err != nil {
		return nil, explainJSON(text, err)
	}
	for _, wrapper := range []string{"json_schema", "schema"} {
		if inner, err := membersOf(valueOf(members, wrapper)); err == nil {
			members = inner
		}
	}
	properties, _ := membersOf(valueOf(members, "properties"))
	if len(properties) == 0 {
		return nil, errors.New(`the schema must have properties, as in {"type": "object", "properties": {"label": {"type": "string"}}}`)
	}
	s := &Schema{strict: true}
	for _, p := range properties {
		s.fields = append(s.fields, p.name)
	}
	s.text = s.closeObjects(objectOf(members))
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(s.text))
	if err != nil {
		return nil, err
	}
	const name = "file:///schema.json"
	compiler := jsonschema.NewCompiler()
	compiler.UseLoader(jsonschema.SchemeURLLoader{}) // the provider could not follow a reference to another file
	if err := compiler.AddResource(name, document); err != nil {
		return nil, err
	}
	s.compiled, err = compiler.Compile(name)
	return s, err
}

// closeObjects forbids unlisted properties wherever a schema says nothing about them, because OpenAI and Anthropic require that.
// It keeps the order of the properties, in which the model writes them.
func (s *Schema) closeObjects(schema jsontext.Value) jsontext.Value {
	var list []jsontext.Value
	if schema.Kind() == '[' && json.Unmarshal(schema, &list) == nil {
		for i := range list {
			list[i] = s.closeObjects(list[i])
		}
		text, _ := json.Marshal(list) // its elements are valid
		return text
	}
	members, err := membersOf(schema)
	if err != nil {
		return schema
	}
	for i, m := range members {
		switch m.name {
		case "items", "prefixItems", "anyOf":
			members[i].value = s.closeObjects(m.value)
		case "properties", "$defs", "definitions":
			named, _ := membersOf(m.value)
			for j := range named {
				named[j].value = s.closeObjects(named[j].value)
			}
			members[i].value = objectOf(named)
		case "allOf", "oneOf":
			s.strict = false
		}
	}
	properties, _ := membersOf(valueOf(members, "properties"))
	if properties == nil {
		s.strict = s.strict && cell(valueOf(members, "type")).text() != "object"
		return objectOf(members)
	}
	for _, m := range []member{{"type", []byte(`"object"`)}, {"additionalProperties", []byte("false")}} {
		if valueOf(members, m.name) == nil {
			members = append(members, m)
		}
	}
	var required []string
	_ = json.Unmarshal(valueOf(members, "required"), &required) // then none is
	optional := slices.ContainsFunc(properties, func(p member) bool { return !slices.Contains(required, p.name) })
	s.strict = s.strict && !optional && valueOf(members, "additionalProperties").Kind() == 'f'
	return objectOf(members)
}

// addTo asks for structured output in a request.
func (s *Schema) addTo(body map[string]any, api API) {
	if api != Anthropic {
		schema := map[string]any{"name": "answer", "schema": s.text, "strict": s.strict}
		body["response_format"] = map[string]any{"type": "json_schema", "json_schema": schema}
		return
	}
	config := make(map[string]any)
	if given, ok := body["output_config"].(jsontext.Value); ok {
		_ = json.Unmarshal(given, &config) // such as the effort
	}
	config["format"] = map[string]any{"type": "json_schema", "schema": s.text}
	body["output_config"] = config
}

// split returns a cell for each field of an answer, and how the answer breaks the schema, or "".
func (s *Schema) split(answer string) (cells []cell, fault string) {
	members, err := membersOf([]byte(answer))
	for _, name := range s.fields {
		value := valueOf(members, name)
		if value.Compact() != nil {
			value = []byte(nullCell)
		}
		cells = append(cells, cell(value))
	}
	if err != nil {
		return cells, "it is not a JSON object"
	}
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(answer))
	if err == nil {
		err = s.compiled.Validate(document)
	}
	if err != nil {
		_, details, _ := strings.Cut(err.Error(), "\n- ") // the first line names the schema
		return cells, fmt.Sprintf("%.200s", strings.Join(strings.Fields(details), " "))
	}
	return cells, ""
}
