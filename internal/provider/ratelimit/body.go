package ratelimit

import (
	"bytes"
	"encoding/json/jsontext"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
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
	return status == http.StatusOK && len(body) <= maxHiddenError && !isFile(h) && bytes.Contains(decode(h, body), []byte(`"error`))
}

// isFile reports whether a response has the headers of stored content, which may quote any rejection. Some frameworks add a weak ETag to
// every response.
func isFile(h http.Header) bool {
	return h["Last-Modified"] != nil || h["Accept-Ranges"] != nil || h["Content-Disposition"] != nil || strings.HasPrefix(h.Get("Etag"), `"`)
}

// decode returns as much of the start of a body's content as can be decoded.
func decode(h http.Header, body []byte) []byte {
	codings := contentcoding.Of(h)
	if codings == nil {
		return body[:min(len(body), maxErrorBody)]
	}
	var content bytes.Buffer
	_, _ = contentcoding.Decode(&content, body, codings, maxErrorBody)
	return content.Bytes()
}

// fields holds the scalar values of a JSON body by path, such as "error.details.retryDelay". Paths skip array indexes, because
// providers disagree on where the arrays are. An object or array has a path without values.
type fields map[string][]string

// flatten parses as much of a body as is valid JSON.
func flatten(h http.Header, body []byte) fields {
	content := decode(h, body)
	if len(content) == 0 {
		return nil
	}
	f := make(fields)
	f.read(jsontext.NewDecoder(bytes.NewReader(content), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)), "")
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
