package textfile

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Table reads the rows of a CSV file. Every field stays text.
type Table struct {
	Header    []string
	Separator rune

	layout
	rows *csv.Reader
	raw  *rowBuffer
}

// RowError is a fault in one row. The rows after it can still be read.
type RowError struct{ error }

// NewTable reads text from NewStrictReader up to its header, which is the first row that has the given columns. It
// finds the separator. A row may have limit bytes.
func NewTable(text *bufio.Reader, columns []string, limit int) (*Table, error) {
	head, err := text.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	l, err := findLayout(head, columns)
	if err != nil {
		return nil, err
	}
	t := &Table{Header: l.header, Separator: l.separator, layout: l}
	if l.separator == noSeparator {
		t.Separator = ','
	}
	var source io.Reader = text
	if l.isUnquoted(head) {
		source = quoteFields(source, l.separator)
	}
	t.raw = &rowBuffer{source: source, limit: limit}
	t.rows = l.reader(t.raw)
	for line := 0; line < l.line; line, _ = t.rows.FieldPos(0) {
		if _, err := t.rows.Read(); err != nil {
			return nil, err
		}
	}
	t.raw.take(t.rows.InputOffset())
	return t, nil
}

// HeaderLine returns the line of the header.
func (t *Table) HeaderLine() int { return t.line }

// Column returns the index of a column, or -1.
func (t *Table) Column(name string) int { return ColumnIndex(t.Header, name) }

// Next returns the next row that is not empty, with one field for each column, and the line on which it starts. At the end it
// returns io.EOF. It skips a repetition of the header, which files that were joined have.
func (t *Table) Next() (row []string, line int, err error) {
	for !slices.ContainsFunc(row, hasText) || t.isHeader(row) {
		if row, err = t.rows.Read(); err != nil {
			return nil, t.raw.lines + 1, err
		}
		line, _ = t.rows.FieldPos(0)
		if err := t.check(row, t.raw.take(t.rows.InputOffset())); err != nil {
			return nil, line, err
		}
	}
	fields := make([]string, len(t.Header))
	copy(fields, row)
	return fields, line, nil
}

func (t *Table) isHeader(row []string) bool {
	return len(row) > 1 && strings.TrimPrefix(row[0], ByteOrderMark) == t.Header[0] && slices.Equal(row[1:], t.Header[1:])
}

func hasText(field string) bool { return strings.TrimSpace(field) != "" }

func (t *Table) check(row []string, raw []byte) error {
	switch {
	case len(raw) > t.raw.limit:
		return RowError{tooLong("the row", t.raw.limit)}
	case t.misquoted(raw):
		return RowError{errors.New("a field that starts with a quote must end with one, and each quote inside it must be doubled")}
	case len(row) > len(t.Header) && slices.ContainsFunc(row[len(t.Header):], hasText):
		return RowError{fmt.Errorf("the row must have the header's %d fields, got %d; put a field that contains %q in quotes",
			len(t.Header), len(row), t.Separator)}
	case len(row) < t.required && slices.ContainsFunc(row, hasText):
		return RowError{fmt.Errorf("the row must have the header's %d fields, got %d", len(t.Header), len(row))}
	}
	return nil
}

// rowBuffer keeps the text of the current row, and limits its size.
type rowBuffer struct {
	source io.Reader
	limit  int
	text   bytes.Buffer
	offset int64 // of text in source
	lines  int   // before offset
}

func (b *rowBuffer) Read(p []byte) (int, error) {
	if b.text.Len() > b.limit+headBytes {
		return 0, fmt.Errorf("%w; a closing quote may be missing", tooLong("the row", b.limit))
	}
	n, err := b.source.Read(p)
	b.text.Write(p[:n])
	return n, err
}

// take returns the text up to an offset, which is valid until the next read.
func (b *rowBuffer) take(end int64) []byte {
	text := b.text.Next(int(end - b.offset))
	b.offset, b.lines = end, b.lines+bytes.Count(text, []byte("\n"))
	return text
}
