package events

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"iter"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
)

// JSON encodes the event's data on one line, with keys in alphabetical order and HTML characters escaped.
func (e Event) JSON() ([]byte, error) {
	if encoded := e.encoded(); encoded != nil {
		return encoded.Bytes()
	}
	return e.marshal(e.Data)
}

func (e Event) marshal(v any) ([]byte, error) {
	// A reason may quote invalid UTF-8 from a remote server, which must not break the stream.
	b, err := json.Marshal(v, jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return nil, fmt.Errorf("encode event %s: %w", e.Name, err)
	}
	return b, nil
}

// pieceSize is how many bytes of a body are encoded at a time. Escaping can expand each byte to six.
const pieceSize = 64 << 10

// noBody is the JSON of an empty body field.
const noBody = `"body":""`

// Pieces yields the output of JSON in chunks, so that the subscribers of a job can share a large body without each holding an
// encoded copy. The sequence ends at the first error.
func (e Event) Pieces() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if encoded := e.encoded(); encoded != nil {
			encoded.Pieces()(yield)
			return
		}
		body, frame := e.split()
		b, err := e.marshal(frame)
		// No string field precedes the body, so the first match is the body field.
		at := bytes.Index(b, []byte(noBody)) + len(noBody) - 1
		if err != nil || body == "" || at < len(noBody)-1 {
			yield(b, err)
			return
		}
		if !yield(b[:at], nil) {
			return
		}
		for body != "" {
			n := wholeRunes(body, pieceSize)
			piece, err := e.marshal(body[:n])
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(piece[1:len(piece)-1], nil) { // without the quotes
				return
			}
			body = body[n:]
		}
		yield(b[at:], nil)
	}
}

// encoded returns the event's JSON if the node has put that in place of its data, and otherwise nil.
func (e Event) encoded() *tempfile.Body {
	b, _ := e.Data.(*tempfile.Body)
	return b
}

// split returns the body that the data carries, and the data without it.
func (e Event) split() (body string, frame any) {
	switch d := e.Data.(type) {
	case CompletedData:
		body, d.Body = d.Body, ""
		return body, d
	case FailedData:
		body, d.Body = d.Body, ""
		return body, d
	default:
		return "", d
	}
}

// wholeRunes returns the length of the longest prefix of s that has at most limit bytes and does not split a character.
func wholeRunes(s string, limit int) int {
	if len(s) <= limit {
		return len(s)
	}
	for n := limit; n > limit-utf8.UTFMax; n-- {
		if utf8.RuneStart(s[n]) {
			return n
		}
	}
	return limit // s is not valid UTF-8
}
