package openapi

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io/fs"

	"go.yaml.in/yaml/v4"
)

// assemble merges the YAML files in the directory spec, in the order of their names, and returns the result as JSON.
func assemble(files fs.FS) ([]byte, error) {
	names, _ := fs.Glob(files, "spec/*.yaml") // the pattern is valid
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		var file yaml.Node
		if err := yaml.Unmarshal(text, &file); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, fragment := range file.Content {
			merge(root, fragment, "")
		}
	}
	var out bytes.Buffer
	if err := encode(jsontext.NewEncoder(&out), root); err != nil {
		return nil, fmt.Errorf("converting the OpenAPI document: %w", err)
	}
	return out.Bytes(), nil
}

// merge adds the entries of the mapping src to dst, whose key is parent. Files share the mappings paths, webhooks and
// components, and the sections of components. Any other repeated key is appended, and the JSON encoder then
// rejects the duplicate.
func merge(dst, src *yaml.Node, parent string) {
	for i := 0; i+1 < len(src.Content); i += 2 {
		key, value := src.Content[i], src.Content[i+1]
		shared := key.Value == "paths" || key.Value == "webhooks" || key.Value == "components" || parent == "components"
		if existing := lookup(dst, key.Value); shared && existing != nil {
			merge(existing, value, key.Value)
		} else {
			dst.Content = append(dst.Content, key, value)
		}
	}
}

// lookup returns the value of a key in a mapping, or nil.
func lookup(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}

// encode writes n as JSON and keeps the order of keys.
func encode(enc *jsontext.Encoder, n *yaml.Node) error {
	switch n.Kind {
	case yaml.AliasNode:
		return encode(enc, n.Alias)
	case yaml.MappingNode:
		return encodeAll(enc, jsontext.BeginObject, n.Content, jsontext.EndObject)
	case yaml.SequenceNode:
		return encodeAll(enc, jsontext.BeginArray, n.Content, jsontext.EndArray)
	}
	var value any
	if err := n.Decode(&value); err != nil {
		return err
	}
	if value == nil { // an unquoted comma in a flow mapping starts a key without a value
		return fmt.Errorf("%s has no value", enc.StackPointer())
	}
	return json.MarshalEncode(enc, value)
}

func encodeAll(enc *jsontext.Encoder, begin jsontext.Token, nodes []*yaml.Node, end jsontext.Token) error {
	if err := enc.WriteToken(begin); err != nil {
		return err
	}
	for _, n := range nodes {
		if err := encode(enc, n); err != nil {
			return err
		}
	}
	return enc.WriteToken(end)
}
