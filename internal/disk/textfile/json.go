package textfile

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
)

// Values reads the JSON values of a file one at a time. It does not check names and encoding, so that one bad value does not end
// the file.
type Values struct {
	in    *bufio.Reader
	limit int
	line  []byte

	// The other fields are set unless the file has one value on each line.
	dec     *jsontext.Decoder
	unread  *io.LimitedReader // under dec
	wrapper string            // the name of the array in the top-level object, or ""
	entered bool              // that array has been read
}

var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// NewValues reads text from NewReader. It recognizes JSON Lines, an array, a sequence of indented objects such as jq prints, and an
// object that has the array under one of the names in wrappers. A value may have limit bytes.
func NewValues(text *bufio.Reader, limit int, wrappers ...string) *Values {
	v := &Values{in: text, limit: limit}
	head := peekFirstValue(text)
	v.wrapper = findWrapper(head, wrappers)
	if v.wrapper != "" || bytes.HasPrefix(head, []byte("[")) || spansLines(head) {
		v.unread = &io.LimitedReader{R: text}
		v.dec = jsontext.NewDecoder(v.unread, lenient...)
	}
	return v
}

// peekFirstValue returns the start of a text, which has the first value unless that is long. It waits for no more than
// that, because a pipe may pause.
func peekFirstValue(text *bufio.Reader) []byte {
	const most = 4096
	for n := 1; ; {
		head, err := text.Peek(min(max(n, text.Buffered()), most)) // the first read returns the error again
		n = len(head) + 1
		head = bytes.TrimSpace(head)
		if err != nil || n > most || bytes.HasPrefix(head, []byte("[")) {
			return head
		}
		_, err = jsontext.NewDecoder(bytes.NewReader(head), lenient...).ReadValue()
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return head
		}
	}
}

// findWrapper returns the name under which the first object in head has an array, if that is one of names.
func findWrapper(head []byte, names []string) string {
	dec := jsontext.NewDecoder(bytes.NewReader(head), lenient...)
	if start, err := dec.ReadToken(); err != nil || start.Kind() != '{' {
		return ""
	}
	for dec.PeekKind() == '"' {
		member, _ := dec.ReadToken() // SkipValue fails too
		if name := member.String(); slices.Contains(names, name) && dec.PeekKind() == '[' {
			return name
		}
		if dec.SkipValue() != nil {
			break
		}
	}
	return ""
}

// spansLines reports whether head starts with an object that continues on the next line.
func spansLines(head []byte) bool {
	first, _, _ := bytes.Cut(head, []byte("\n"))
	value, err := jsontext.NewDecoder(bytes.NewReader(head), lenient...).ReadValue()
	return string(bytes.TrimSpace(first)) == "{" || err == nil && bytes.Contains(value, []byte("\n"))
}

// SetLimit changes how many bytes the next values may have.
func (v *Values) SetLimit(limit int) { v.limit = limit }

// Lines reports whether each call of Next reads one line.
func (v *Values) Lines() bool { return v.dec == nil }

// Next returns the next value, or io.EOF. A line may be blank or invalid. The text is valid until the next call.
func (v *Values) Next() ([]byte, error) {
	if v.Lines() {
		return v.nextLine()
	}
	v.unread.N = int64(v.limit) + headBytes // the decoder reads ahead
	value, err := v.nextValue()
	switch {
	case len(value) > v.limit, err != nil && v.unread.N == 0:
		return nil, tooLong("the value", v.limit)
	case errors.Is(err, io.EOF) && v.dec.StackDepth() > 0:
		return nil, io.ErrUnexpectedEOF
	}
	return value, err
}

func (v *Values) nextLine() ([]byte, error) {
	for v.line = v.line[:0]; ; {
		part, err := v.in.ReadSlice('\n')
		v.line = append(v.line, bytes.TrimSuffix(part, []byte("\n"))...)
		switch {
		case len(v.line) > v.limit:
			return nil, tooLong("the line", v.limit)
		case err == nil, errors.Is(err, io.EOF) && len(v.line) > 0:
			return bytes.TrimPrefix(v.line, []byte(ByteOrderMark)), nil // files that were joined have several marks
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		}
	}
}

// nextValue returns the next element of a top-level or wrapped array, or else the next top-level value.
func (v *Values) nextValue() (_ []byte, err error) {
	for err == nil {
		kind, depth := v.dec.PeekKind(), v.dec.StackDepth()
		enclosing, _ := v.dec.StackIndex(depth)
		switch {
		case kind == '}' && !v.entered:
			err = fmt.Errorf("each top-level object must have the array %q, as the first has", v.wrapper)
		case kind == ']', kind == '}', depth == 0 && (kind == '[' || kind == '{' && v.wrapper != ""):
			v.entered = kind == ']'
			_, err = v.dec.ReadToken()
		case enclosing == '{':
			err = v.enterMember()
		default:
			return v.dec.ReadValue()
		}
	}
	return nil, err
}

// enterMember opens the wrapped array, or skips another member of its object.
func (v *Values) enterMember() error {
	name, err := v.dec.ReadToken()
	if err != nil {
		return err
	}
	if name.String() != v.wrapper || v.dec.PeekKind() != '[' {
		return v.dec.SkipValue()
	}
	_, err = v.dec.ReadToken()
	return err
}
