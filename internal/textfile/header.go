package textfile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"
)

const (
	// noSeparator makes each line one field. A file with a single column need not quote its commas.
	noSeparator = '\x1f'
	// maxTitleRows is how many rows may precede the header.
	maxTitleRows = 30
)

// layout describes how a CSV file is written.
type layout struct {
	separator rune
	spaced    bool // a space follows each separator
	header    []string
	line      int   // of the header
	end       int64 // the offset after the header
	required  int   // how many fields a row needs to reach the caller's columns
}

func (l layout) reader(text io.Reader) *csv.Reader {
	r := csv.NewReader(text)
	r.Comma, r.TrimLeadingSpace, r.LazyQuotes, r.FieldsPerRecord = l.separator, l.spaced, true, -1
	return r
}

// findLayout tries each separator on the start of a file. The earliest header wins, and among those the widest.
func findLayout(head []byte, columns []string) (best layout, err error) {
	var widest []string
	for _, separator := range []rune{noSeparator, ',', ';', '\t', '|'} {
		for _, spaced := range []bool{false, true} {
			if spaced && separator == '\t' { // the reader would take an empty field for space
				continue
			}
			l := layout{separator: separator, spaced: spaced}
			found := l.findHeader(head, columns)
			if len(l.header) > len(widest) {
				widest = l.header
			}
			if found && l.betterThan(best) {
				best = l
			}
		}
	}
	switch {
	case best.header != nil:
		return best, best.checkUnique(columns)
	case widest == nil:
		return best, errors.New("the file is empty")
	}
	missing := slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return columnIndex(widest, name) >= 0 })
	return best, fmt.Errorf("the header must have the column %q, got %.40q", missing[0], widest[:min(len(widest), 20)])
}

// findHeader reports whether one of the first rows has the columns. If none has, it leaves the row with the most fields in l.header.
func (l *layout) findHeader(head []byte, columns []string) bool {
	rows := l.reader(bytes.NewReader(head))
	for range maxTitleRows + 1 {
		row, err := rows.Read()
		if err != nil {
			break
		}
		if slices.ContainsFunc(columns, func(name string) bool { return columnIndex(row, name) < 0 }) {
			if len(row) > len(l.header) {
				l.header = row
			}
			continue
		}
		l.header, l.end = row, rows.InputOffset()
		l.line, _ = rows.FieldPos(0)
		for _, name := range columns {
			l.required = max(l.required, columnIndex(row, name)+1)
		}
		return true
	}
	return false
}

func (l layout) betterThan(other layout) bool {
	switch {
	case other.header == nil:
		return true
	case l.line != other.line:
		return l.line < other.line
	case l.separator == other.separator && l.spaced:
		return !slices.ContainsFunc(other.header[1:], func(name string) bool { return !strings.HasPrefix(name, " ") })
	}
	return len(l.header) > len(other.header)
}

func (l layout) checkUnique(columns []string) error {
	for _, name := range columns {
		if i := columnIndex(l.header, name); slices.Contains(l.header[i+1:], l.header[i]) {
			return fmt.Errorf("the header must have the column %q once, got it twice", name)
		}
	}
	return nil
}

// columnIndex returns the index of a column, or -1. Unless a name matches exactly, case and surrounding space do not count.
func columnIndex(header []string, name string) int {
	if i := slices.Index(header, name); i >= 0 {
		return i
	}
	plain := func(s string) string { return norm.NFC.String(strings.TrimSpace(s)) }
	return slices.IndexFunc(header, func(column string) bool { return strings.EqualFold(plain(column), plain(name)) })
}
