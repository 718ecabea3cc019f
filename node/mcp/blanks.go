package mcp

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// withoutBlanks removes the fields of a job that are "" or 0. Many models fill in every property of a tool's schema. The other
// values keep their bytes. Arguments that are not a JSON object are returned unchanged, for the parser to reject.
func withoutBlanks(arguments []byte) []byte {
	d := jsontext.NewDecoder(bytes.NewBuffer(arguments), jsontext.AllowDuplicateNames(true))
	if first, err := d.ReadToken(); err != nil || first.Kind() != '{' {
		return arguments
	}
	rest := []byte{'{'}
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return arguments
		}
		name := token.String()
		value, err := d.ReadValue()
		if err != nil {
			return arguments
		}
		if !isBlank(name, value) {
			rest, _ = jsontext.AppendQuote(rest, name) // the decoder has checked the encoding
			rest = append(append(append(rest, ':'), value...), ',')
		}
	}
	return append(bytes.TrimSuffix(rest, []byte(",")), '}')
}

func isBlank(name string, value jsontext.Value) bool {
	if name == "cost" || name == "timeout_ms" { // the node accepts 0 for every other number
		number, err := strconv.ParseFloat(string(value), 64)
		return err == nil && number == 0
	}
	return string(value) == `""` && slices.Contains(job.FieldNames(), name)
}
