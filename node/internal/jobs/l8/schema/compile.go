package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

// schemas are the compiled schemas of one target. They are immutable once they are cached.
type schemas struct {
	hash      string
	routes    map[string]*validator // by "METHOD /path"
	fetchedAt time.Time
}

func (s *schemas) fresh() bool {
	switch {
	case s == nil:
		return false
	case len(s.routes) == 0:
		return time.Since(s.fetchedAt) < noSchemasTTL
	default:
		return time.Since(s.fetchedAt) < schemasTTL
	}
}

// compile returns the usable schemas of a metadata document. The error describes the first schema that is not usable.
func compile(ctx context.Context, raw []byte, maxBytes int64) (s *schemas, err error) {
	var m struct {
		Schemas map[string]json.RawMessage `json:"request_schemas"`
		Hash    string                     `json:"schema_hash"`
	}
	if json.Unmarshal(raw, &m) != nil || len(m.Schemas) == 0 {
		return new(schemas), nil //nolint:nilerr // many servers respond with 200 to any path
	}
	if m.Hash == "" {
		return new(schemas), errors.New("schema_hash is required with request_schemas")
	}
	s = &schemas{hash: m.Hash, routes: make(map[string]*validator)}
	limits := meter{ctx, new(bodymem.Account), maxBytes}
	for route, text := range m.Schemas {
		compiled, cerr := newValidator(limits, text)
		if cerr == nil {
			method, path, _ := strings.Cut(route, " ")
			s.routes[routeOf(method, path)] = compiled
		} else if err == nil {
			err = fmt.Errorf("%.100q: %.500s", route, cerr.Error())
		}
	}
	return s, err
}

// decode parses exactly one JSON value.
func decode(text []byte) (any, error) {
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	return v, checkNumbers(v)
}

// checkNumbers rejects numbers of extreme size. The library expands each number to an exact fraction, so 1e999999 takes
// milliseconds, and a larger exponent makes the library panic.
func checkNumbers(v any) error {
	const maxLength, maxExponentDigits = 1000, 3
	switch v := v.(type) {
	case json.Number:
		_, exponent, _ := strings.Cut(strings.ToLower(string(v)), "e")
		if len(v) > maxLength || len(strings.TrimLeft(exponent, "+-0")) > maxExponentDigits {
			return fmt.Errorf("a number must have at most %d characters and an exponent below 1000, got %.30s", maxLength, string(v))
		}
	case []any:
		for _, item := range v {
			if err := checkNumbers(item); err != nil {
				return err
			}
		}
	case map[string]any:
		for _, item := range v {
			if err := checkNumbers(item); err != nil {
				return err
			}
		}
	}
	return nil
}
