package batches

import (
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"unicode/utf8"
)

// isJSON reports whether content is exactly one JSON value. The error is that of reading content.
func isJSON(content io.Reader) (bool, error) {
	source := &errorKeeper{Reader: content}
	d := jsontext.NewDecoder(&stringShortener{src: source}, jsontext.AllowDuplicateNames(true))
	if d.SkipValue() != nil {
		return false, source.err
	}
	_, err := d.ReadToken()
	return errors.Is(err, io.EOF), source.err
}

// stringShortener shortens the runs of plain ASCII in JSON strings, which leaves the text as valid or invalid as it was. A
// decoder buffers each string whole, and an image in base64 can have many megabytes.
type stringShortener struct {
	src               io.Reader
	inString, escaped bool
	run               int // the plain bytes in a row
}

func (s *stringShortener) Read(p []byte) (int, error) {
	n, err := s.src.Read(p)
	return len(slices.DeleteFunc(p[:n], s.drops)), err
}

func (s *stringShortener) drops(c byte) bool {
	const keptBytes = len("u0000") + 1 // the rest of an escape, and a byte that separates it from the next
	if c == '"' && !s.escaped {
		s.inString = !s.inString
	}
	s.escaped = c == '\\' && !s.escaped
	if s.run++; !s.inString || c == '"' || c == '\\' || c < ' ' || c >= utf8.RuneSelf {
		s.run = 0
	}
	return s.run > keptBytes
}
