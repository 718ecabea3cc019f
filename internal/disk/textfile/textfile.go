// Package textfile reads text, JSON and CSV files as editors, shells and spreadsheets save them. It streams, so memory does not
// depend on a file's length.
package textfile

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

const (
	// ByteOrderMark is the mark in UTF-8. Excel needs it to recognize that encoding.
	ByteOrderMark = "\ufeff"
	// headBytes is how much of a file decides its layout.
	headBytes = 256 << 10
)

// NewReader returns the text of a file, which may be compressed with gzip. It converts UTF-16 and UTF-32 to UTF-8, removes a byte
// order mark, and ends each line with LF. Other bytes pass unchanged, even if they are not UTF-8.
func NewReader(file io.Reader) (*bufio.Reader, error) { return Encoding{}.NewReader(file) }

// NewReader is like the function NewReader, but also converts from e unless the file is evidently Unicode.
func (e Encoding) NewReader(file io.Reader) (*bufio.Reader, error) {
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
	var text io.Reader = in
	if wide := wideEncoding(head); wide != nil {
		text = wide.NewDecoder().Reader(in)
	} else if e.codePage != nil {
		text = e.convert(in)
	}
	out := bufio.NewReaderSize(transform.NewReader(text, &lineEnds{}), headBytes)
	if mark, _ := out.Peek(len(ByteOrderMark)); string(mark) == ByteOrderMark {
		_, _ = out.Discard(len(mark))
	}
	return out, nil
}

// wideEncoding recognizes UTF-16 and UTF-32 by their mark, or by the zero bytes of a first character that is ASCII.
func wideEncoding(head []byte) encoding.Encoding {
	switch {
	case len(head) < 2:
		return nil
	case string(head) == "\xff\xfe\x00\x00":
		return utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)
	case string(head) == "\x00\x00\xfe\xff":
		return utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)
	case string(head[:2]) == "\xff\xfe", head[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case string(head[:2]) == "\xfe\xff", head[0] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}

// Decode returns the text of a small file in UTF-8, as NewReader does. It reads the bytes that are not UTF-8 as Windows-1252.
func Decode(file []byte) ([]byte, error) {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(transform.NewReader(r, &windows1252{}))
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
