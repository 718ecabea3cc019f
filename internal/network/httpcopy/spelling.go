package httpcopy

import (
	"bytes"
	"net/http"
	"strings"
)

// Some clients expose the names of response headers as they are spelled, such as the metadata of an S3 object. Inside a node and between
// nodes all names are canonical, so that no guard or lookup can miss one. The spellings travel beside them, until the last write.

// SpellingHeader lists the names in a response that its backend has not spelled in the canonical way.
const SpellingHeader = "X-Aquifer-Spelling"

// Spellings returns the value of SpellingHeader for the start of an HTTP/1 response.
func Spellings(head []byte) string {
	var list []byte
	_, fields, _ := bytes.Cut(head, []byte("\n"))
	for line := range bytes.Lines(fields) {
		name, _, isField := bytes.Cut(line, []byte(":"))
		if !isField {
			break
		}
		if !isCanonical(name) {
			list = append(append(list, name...), ',')
		}
	}
	return string(bytes.TrimSuffix(list, []byte(",")))
}

func isCanonical(name []byte) bool {
	startsWord := true
	for _, c := range name {
		if startsWord && 'a' <= c && c <= 'z' || !startsWord && 'A' <= c && c <= 'Z' {
			return false
		}
		startsWord = c == '-'
	}
	return true
}

// Respell applies and removes the SpellingHeader of a response that is about to be written to r's client. It never adds a field.
func Respell(h http.Header, r *http.Request) {
	list := h[SpellingHeader]
	if delete(h, SpellingHeader); len(list) == 0 || r.ProtoMajor != 1 {
		return
	}
	for spelled := range strings.SplitSeq(list[0], ",") {
		name := http.CanonicalHeaderKey(spelled)
		if values := h[name]; values != nil && name != spelled && !OfConnection(name) && !strings.HasPrefix(name, "X-Aq") {
			h[spelled], h[name] = values, nil // nil keeps the server from adding a Date or a Content-Type of its own
		}
	}
}
