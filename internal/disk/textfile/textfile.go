// Package textfile reads text, JSON and CSV files as editors, shells and spreadsheets save them. It streams, so memory does not
// depend on a file's length.
//
// A file is UTF-8 unless its byte order mark or the user names another encoding. The package never guesses a code page,
// because a wrong guess garbles text without an error.
package textfile

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// ByteOrderMark is the mark in UTF-8. Excel needs it to recognize that encoding.
	ByteOrderMark = "\ufeff"
	// headBytes is how much of a file decides its layout.
	headBytes = 256 << 10
)

// NewReader returns the text of a file, which may be compressed with gzip. It converts UTF-16 that has a byte order
// mark to UTF-8, removes the mark, and ends each line with LF. Other bytes pass unchanged, so the caller must check
// that the parts it uses are UTF-8.
func NewReader(file io.Reader) (*bufio.Reader, error) { return newReader(file, transform.Nop) }

// NewStrictReader is like NewReader, but decodes a file without a byte order mark from e. Reading ends with an
// EncodingError at the first invalid byte.
func NewStrictReader(file io.Reader, e Encoding) (*bufio.Reader, error) {
	var unmarked transform.Transformer = transform.Nop
	if e.codePage != nil {
		unmarked = transform.Chain(new(notUTF8), e.codePage.NewDecoder())
	}
	text, err := newReader(file, unmarked)
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(transform.NewReader(text, &validator{named: e.codePage != nil}), headBytes), nil
}

// newReader implements NewReader. unmarked decodes a file that has no byte order mark.
func newReader(file io.Reader, unmarked transform.Transformer) (*bufio.Reader, error) {
	in := bufio.NewReader(file)
	head, err := in.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return nil, fmt.Errorf("gzip: %w", err)
		}
		in = bufio.NewReader(unzipped)
		head, _ = in.Peek(4)
	}
	switch string(head) {
	case "PK\x03\x04", "\xd0\xcf\x11\xe0":
		return nil, errors.New("the file must be text, got a workbook or a ZIP archive; save it as CSV, or unpack it")
	}
	decoded := transform.NewReader(in, unicode.BOMOverride(unmarked))
	text := bufio.NewReaderSize(transform.NewReader(decoded, &lineEnds{}), headBytes)
	if head, _ = text.Peek(4); bytes.IndexByte(head, 0) >= 0 { // they are valid UTF-8, so no later check names the cause
		return nil, errors.New("line 1 has zero bytes, as in UTF-32 or in UTF-16 without a byte order mark; " +
			"save the file as UTF-8")
	}
	return text, nil
}

// Decode returns the text of a small file, as NewReader does.
func Decode(file []byte) ([]byte, error) {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// DecodeStrict is like Decode, but returns an EncodingError unless the whole text is valid.
func DecodeStrict(file []byte) ([]byte, error) {
	text, err := Decode(file)
	if err != nil {
		return nil, err
	}
	return text, check(text)
}

// lineEnds converts CR and CRLF to LF.
type lineEnds struct{ afterCR bool }

func (l *lineEnds) Reset() { l.afterCR = false }

func (l *lineEnds) Transform(dst, src []byte, _ bool) (written, read int, err error) {
	for ; read < len(src); read++ {
		if written == len(dst) {
			return written, read, transform.ErrShortDst
		}
		switch b := src[read]; {
		case b == '\r':
			dst[written] = '\n'
			written++
		case b != '\n' || !l.afterCR:
			dst[written] = b
			written++
		}
		l.afterCR = src[read] == '\r'
	}
	return written, read, nil
}

// tooLong is the error for a line or a value past its limit.
func tooLong(what string, limit int) error {
	return fmt.Errorf("%s must have at most %d bytes, got more", what, limit)
}
