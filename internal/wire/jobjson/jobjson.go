// Package jobjson edits the JSON body of a job without decoding its values.
package jobjson

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
)

// Without returns a copy of body without the fields that drop selects. The other values keep their bytes.
func Without(body []byte, drop func(name string, value jsontext.Value) bool) ([]byte, error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true))
	start, err := dec.ReadToken()
	if err != nil || start.Kind() != '{' {
		return nil, cmp.Or(err, errors.New("the job is not a JSON object"))
	}
	kept := append(make([]byte, 0, len(body)), '{')
	for dec.PeekKind() != '}' {
		token, err := dec.ReadToken()
		if err != nil {
			return nil, err
		}
		name := token.String()
		value, err := dec.ReadValue()
		if err != nil {
			return nil, err
		}
		if drop(name, value) {
			continue
		}
		if len(kept) > 1 {
			kept = append(kept, ',')
		}
		kept, _ = jsontext.AppendQuote(kept, name) // the decoder has checked that it is UTF-8
		kept = append(append(kept, ':'), value...)
	}
	return append(kept, '}'), nil
}
