package ratelimit

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/aquifer-fleet/aquifer/node/internal/provider/contentcoding"
)

const (
	// maxHiddenError is the size in bytes of the largest body of a 200 that is searched for a rejection.
	maxHiddenError = 2 << 10
	// maxErrorBody is how many decoded bytes of a body are parsed.
	maxErrorBody = 16 << 10
	// maxDepth is the deepest nesting that is parsed.
	maxDepth = 8
)

// mayHideError is a cheap test that spares most successful responses the parser.
func mayHideError(status int, h http.Header, body []byte) bool {
	return status == http.StatusOK && len(body) <= maxHiddenError &&
		(bytes.Contains(body, []byte(`"error`)) || len(body) > 0 && len(h["Content-Encoding"]) > 0)
}

// fields holds the scalar values of a JSON body by path, such as "error.details.retryDelay". Paths skip array indexes, because
// providers disagree on where the arrays are. An object or array has a path without values.
type fields map[string][]string

// flatten parses as much of a body as is valid JSON.
func flatten(h http.Header, body []byte) fields {
	if len(body) == 0 {
		return nil
	}
	src, err := contentcoding.NewReader(bytes.NewReader(body), contentcoding.Of(h))
	if err != nil {
		return nil
	}
	f := make(fields)
	f.read(jsontext.NewDecoder(io.LimitReader(src, maxErrorBody), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)), "")
	return f
}

// read adds the next value under path and reports whether it could be parsed.
func (f fields) read(dec *jsontext.Decoder, path string) bool {
	token, err := dec.ReadToken()
	if err != nil || dec.StackDepth() > maxDepth {
		return false
	}
	kind := token.Kind()
	if kind != '{' && kind != '[' {
		if kind != 'n' {
			f[path] = append(f[path], token.String())
		}
		return true
	}
	if !f.has(path) {
		f[path] = nil
	}
	for dec.PeekKind() != '}' && dec.PeekKind() != ']' {
		inner := path
		if kind == '{' {
			name, err := dec.ReadToken()
			if err != nil {
				return false
			}
			inner = strings.TrimPrefix(path+"."+name.String(), ".")
		}
		if !f.read(dec, inner) {
			return false
		}
	}
	_, err = dec.ReadToken()
	return err == nil
}

func (f fields) first(path string) string {
	if values := f[path]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// has reports whether there is a value other than null at a path.
func (f fields) has(path string) bool {
	_, ok := f[path]
	return ok
}

// messages returns the texts that providers write for people.
func (f fields) messages() []string {
	return slices.Concat(f["error.message"], f["errors.message"], f["message"], f["error"], f["msg"], f["detail"])
}
