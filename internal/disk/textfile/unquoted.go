package textfile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/transform"
)

// isUnquoted reports whether quotes are ordinary text in a file, as they are in many tab-separated files and in a plain list. That
// is the case if the rows in head are invalid as CSV, and each line is a whole row.
func (l layout) isUnquoted(head []byte) bool {
	if l.separator != '\t' && l.separator != noSeparator {
		return false
	}
	rows := head[l.end:]
	if len(head) >= headBytes { // the last line is cut
		rows = rows[:bytes.LastIndexByte(rows, '\n')+1]
	}
	for line := range bytes.Lines(rows) {
		whole := bytes.Count(line, []byte{'\t'}) == len(l.header)-1
		if l.separator == noSeparator {
			whole = bytes.Count(line, []byte{'"'})%2 == 0
		}
		if !whole && len(bytes.TrimSpace(line)) > 0 {
			return false
		}
	}
	for r := l.reader(bytes.NewReader(rows)); ; {
		start := r.InputOffset()
		if _, err := r.Read(); err != nil {
			return false
		}
		if l.misquoted(rows[start:r.InputOffset()]) {
			return true
		}
	}
}

// misquoted reports whether a row has a quoted field that does not end properly, and so may have swallowed other fields or rows. A
// quote inside an unquoted field, as in 5" nail, is only text.
func (l layout) misquoted(raw []byte) bool {
	if !bytes.Contains(raw, []byte(`"`)) {
		return false
	}
	strict := l.reader(bytes.NewReader(raw))
	strict.LazyQuotes = false
	_, err := strict.Read()
	if bare, ok := errors.AsType[*csv.ParseError](err); ok && errors.Is(err, csv.ErrBareQuote) { // check the fields after it
		rest := bytes.SplitAfterN(raw, []byte("\n"), bare.Line)[bare.Line-1][bare.Column:]
		_, rest, _ = bytes.Cut(rest, []byte{byte(l.separator)})
		return l.misquoted(rest)
	}
	return errors.Is(err, csv.ErrQuote)
}

// quoteFields turns an unquoted file into CSV with the same lines.
func quoteFields(text io.Reader, separator rune) io.Reader {
	inner := transform.NewReader(text, fieldQuoter{separator: byte(separator)})
	return io.MultiReader(strings.NewReader(`"`), inner, strings.NewReader(`"`))
}

// fieldQuoter doubles each quote, and puts a quote on both sides of each separator and line end.
type fieldQuoter struct {
	transform.NopResetter
	separator byte
}

func (q fieldQuoter) Transform(dst, src []byte, _ bool) (written, read int, err error) {
	for ; read < len(src); read++ {
		var out []byte
		switch b := src[read]; b {
		case '"':
			out = []byte{b, b}
		case q.separator, '\n':
			out = []byte{'"', b, '"'}
		default:
			out = src[read : read+1]
		}
		if len(dst)-written < len(out) {
			return written, read, transform.ErrShortDst
		}
		written += copy(dst[written:], out)
	}
	return written, read, nil
}
