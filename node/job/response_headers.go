package job

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"
)

// MaxResponseHeaderBytes limits the size of the ResponseHeaders that a result stores.
const MaxResponseHeaderBytes = 8 << 10

// ResponseHeaders holds the headers of a target's response as "Name: value" lines, sorted by name. Its JSON form is an
// object of strings. It is a string so that the structs that contain it stay comparable.
type ResponseHeaders string

// NewResponseHeaders returns the headers of h that a result stores. It leaves out Set-Cookie and the hop-by-hop headers, and
// joins the values of a repeated header with commas. If the rest exceeds MaxResponseHeaderBytes, it drops the largest
// headers, so that a long security policy does not displace Location.
func NewResponseHeaders(h http.Header) ResponseHeaders {
	var buf [32]Header
	list, size := buf[:0], 0
	for name, values := range h {
		if name != "Set-Cookie" && name != "Set-Cookie2" && !hopByHop(h, name) {
			field := Header{Name: name, Value: asUTF8(strings.Join(values, ", "))}
			list, size = append(list, field), size+field.lineSize()
		}
	}
	if size > MaxResponseHeaderBytes {
		slices.SortFunc(list, func(a, b Header) int { return cmp.Or(a.lineSize()-b.lineSize(), strings.Compare(a.Name, b.Name)) })
		for size > MaxResponseHeaderBytes {
			list, size = list[:len(list)-1], size-list[len(list)-1].lineSize()
		}
	}
	return headerLines(list, size)
}

func headerLines(list []Header, size int) ResponseHeaders {
	slices.SortFunc(list, func(a, b Header) int { return strings.Compare(a.Name, b.Name) })
	var b strings.Builder
	b.Grow(size)
	for _, field := range list {
		b.WriteString(field.Name)
		b.WriteString(": ")
		b.WriteString(field.Value)
		b.WriteByte('\n')
	}
	return ResponseHeaders(b.String())
}

func (h Header) lineSize() int { return len(h.Name) + len(h.Value) + len(": \n") }

// hopByHop reports whether a header of h applies to a single connection (RFC 9110, 7.6.1).
func hopByHop(h http.Header, name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection", "Te", "Trailer",
		"Transfer-Encoding", "Upgrade":
		return true
	}
	return httpguts.HeaderValuesContainsToken(h["Connection"], name)
}

// asUTF8 decodes a header value that is not UTF-8 as ISO-8859-1, the historical charset of HTTP.
func asUTF8(value string) string {
	if utf8.ValidString(value) {
		return value
	}
	runes := make([]rune, len(value))
	for i := range len(value) {
		runes[i] = rune(value[i])
	}
	return string(runes)
}

// All iterates over the names and values.
func (h ResponseHeaders) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for line := range strings.Lines(string(h)) {
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
			if !yield(name, value) {
				return
			}
		}
	}
}

// Get returns the value of the named header, or "" if there is none. The name is not case-sensitive.
func (h ResponseHeaders) Get(name string) string {
	for n, value := range h.All() {
		if strings.EqualFold(n, name) {
			return value
		}
	}
	return ""
}

// MarshalJSON encodes the headers as an object.
func (h ResponseHeaders) MarshalJSON() ([]byte, error) {
	b := append(make([]byte, 0, len(h)+len(h)/2+2), '{')
	for name, value := range h.All() {
		if len(b) > 1 {
			b = append(b, ',')
		}
		// AppendQuote fails only on invalid UTF-8, which it replaces.
		b, _ = jsontext.AppendQuote(b, name)
		b, _ = jsontext.AppendQuote(append(b, ':'), value)
	}
	return append(b, '}'), nil
}

// UnmarshalJSON decodes an object of strings.
func (h *ResponseHeaders) UnmarshalJSON(data []byte) error {
	var fields map[string]string
	if err := json.Unmarshal(data, &fields); err != nil {
		return err
	}
	list := make([]Header, 0, len(fields))
	for name, value := range fields {
		list = append(list, Header{Name: name, Value: value})
	}
	*h = headerLines(list, len(data))
	return nil
}

// ResponseHeaders returns the headers of the response that decided the job, or "" if there was no response.
func (s State) ResponseHeaders() ResponseHeaders {
	if s.Result == nil {
		return ""
	}
	return s.Result.Headers
}
