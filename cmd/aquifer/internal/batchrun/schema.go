package batchrun

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Schema is the JSON Schema of an answer.
type Schema struct {
	openAI, anthropic jsontext.Value // as it is sent to those APIs

	strict   bool     // it meets the rules of OpenAI's strict mode
	fields   []string // in the file's order
	compiled *jsonschema.Schema
}

// ParseSchema reads the schema of an object, which may be wrapped as in OpenAI's response_format.
func ParseSchema(text []byte) (*Schema, error) {
	members, err := membersOf(text)
	if err != nil {
		return nil, explainJSON(err)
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
	given := objectOf(members)
	s.openAI = rewrite(given, s.tighten)
	s.anthropic = rewrite(s.openAI, forAnthropic)
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(given))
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

// rewrite applies change to a schema and to each schema inside it. It keeps the order of the properties, in which the model writes them.
func rewrite(schema jsontext.Value, change func([]member) []member) jsontext.Value {
	var list []jsontext.Value
	if schema.Kind() == '[' && json.Unmarshal(schema, &list) == nil {
		for i := range list {
			list[i] = rewrite(list[i], change)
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
		case "items", "prefixItems", "anyOf", "oneOf", "allOf":
			members[i].value = rewrite(m.value, change)
		case "properties", "$defs", "definitions":
			named, _ := membersOf(m.value)
			for j := range named {
				named[j].value = rewrite(named[j].value, change)
			}
			members[i].value = objectOf(named)
		}
	}
	return objectOf(change(members))
}

// tighten adapts a schema to OpenAI's strict mode, by the rules of to_strict_json_schema in OpenAI's SDK: an object has no unlisted
// properties, a reference stands alone, and null is no default. It clears s.strict if that is not enough.
func (s *Schema) tighten(members []member) []member {
	members = slices.DeleteFunc(members, func(m member) bool { return m.name == "default" && m.value.Kind() == 'n' })
	for i, m := range members {
		switch {
		case m.name == "$ref" && len(members) > 1 && valueOf(members, "anyOf") == nil:
			members[i] = member{"anyOf", fmt.Appendf(nil, `[{"$ref":%s}]`, m.value)}
		case m.name == "allOf", m.name == "oneOf":
			s.strict = false
		}
	}
	properties, _ := membersOf(valueOf(members, "properties"))
	if properties == nil {
		s.strict = s.strict && cell(valueOf(members, "type")).text() != "object"
		return members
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
	return members
}

// forAnthropic moves the keywords that Anthropic does not support into the description, as transform_schema in Anthropic's SDK does.
// The answer is still checked against them.
func forAnthropic(members []member) (kept []member) {
	var description strings.Builder
	description.WriteString(cell(valueOf(members, "description")).text())
	for _, m := range members {
		switch {
		case m.name == "description":
		case m.name == "oneOf" && valueOf(members, "anyOf") == nil:
			kept = append(kept, member{"anyOf", m.value})
		case anthropicSupports(m):
			kept = append(kept, m)
		case m.name != "additionalProperties":
			_ = m.value.Compact() // so that the file's layout is not part of the request
			fmt.Fprintf(&description, "\n{%s: %s}", m.name, m.value)
		}
	}
	if strings.Contains(string(valueOf(members, "type")), `"object"`) {
		kept = append(kept, member{"additionalProperties", []byte("false")})
	}
	if description.String() != "" {
		kept = append(kept, member{"description", []byte(textCell(strings.TrimSpace(description.String())))})
	}
	return kept
}

func anthropicSupports(keyword member) bool {
	switch value := cell(keyword.value).text(); keyword.name {
	case "$defs", "definitions", "$ref", "type", "anyOf", "allOf", "enum", "const", "title", "properties", "required", "items":
		return true
	case "format":
		return slices.Contains(strings.Fields("date-time time date duration email hostname uri ipv4 ipv6 uuid"), value)
	case "minItems":
		return value == "0" || value == "1"
	}
	return false
}

// addTo asks for structured output in a request.
func (s *Schema) addTo(body map[string]any, api API) {
	if api != Anthropic {
		schema := map[string]any{"name": "answer", "schema": s.openAI, "strict": s.strict}
		body["response_format"] = map[string]any{"type": "json_schema", "json_schema": schema}
		return
	}
	config := make(map[string]any)
	if given, ok := body["output_config"].(jsontext.Value); ok {
		_ = json.Unmarshal(given, &config) // such as the effort
	}
	config["format"] = map[string]any{"type": "json_schema", "schema": s.anthropic}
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
