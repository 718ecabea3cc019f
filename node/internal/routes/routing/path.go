package routing

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// maxDecodings is how many layers of percent-encoding a path may have. Each proxy in front of a target may remove one.
const maxDecodings = 4

// checkPath returns a fault if a target could resolve the escaped path to a location above the route's prefix.
//
// A path cannot change the host, because the path is empty or starts with a slash and is appended to the base URL as text.
// An @ or a double slash is therefore safe and is passed on.
func checkPath(path string) error {
	if strings.ContainsFunc(path, func(r rune) bool { return endsQuery(r) || r == '?' }) {
		return fault.New(fault.Invalid, "the path must be percent-encoded, got %.200q", path)
	}
	text := path
	for range maxDecodings + 1 {
		if hasParentSegment(text) {
			return fault.New(fault.Invalid, `the path must not contain a ".." segment in any encoding, got %.200q`, path)
		}
		decoded := percentDecode(text)
		if !utf8.ValidString(decoded) { // some servers read the overlong %c0%ae as a dot
			return fault.New(fault.Invalid, "the path must decode to UTF-8, got %.200q", path)
		}
		if decoded == text {
			return nil
		}
		text = decoded
	}
	return fault.New(fault.Invalid, "the path must be percent-encoded at most %d times, got %.200q", maxDecodings, path)
}

// EscapeRawPath percent-encodes the bytes that url.URL does not allow in its RawPath, such as "|", and keeps existing escapes.
// With such a byte, url.URL.EscapedPath encodes the decoded path again, which turns each %2F into a slash.
func EscapeRawPath(raw string) string {
	var b strings.Builder
	for _, c := range []byte(raw) {
		if c <= ' ' || c >= 0x7f || strings.IndexByte("\"#<>\\^`{|}", c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// endsQuery reports whether a URL parser or a request line would end the query at r.
func endsQuery(r rune) bool { return r <= ' ' || r == 0x7f || r == '#' }

// hasParentSegment reports whether some server would find a ".." segment in path. Servers differ: some split at a backslash,
// some ignore path parameters, white space or the text after a NUL, and some parse a decoded path as a URL again.
func hasParentSegment(path string) bool {
	if !strings.Contains(path, ".") {
		return false
	}
	for segment := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' || r == '\\' }) {
		if end := strings.IndexAny(segment, ";?#\x00"); end >= 0 {
			segment = segment[:end]
		}
		if strings.Trim(segment, ". \t\r\n") == "" && strings.Count(segment, ".") >= 2 {
			return true
		}
	}
	return false
}

// percentDecode removes one layer of percent-encoding. Unlike url.PathUnescape, it keeps invalid escapes and decodes the rest.
func percentDecode(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	decoded := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '%' && i+2 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				c, i = byte(n), i+2
			}
		}
		decoded = append(decoded, c)
	}
	return string(decoded)
}
