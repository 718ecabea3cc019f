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
	// minTableWidth is the number of fields from which a row is no title. Two may be a label and its value.
	minTableWidth = 3
)

// layout describes how a CSV file is written.
type layout struct {
	separator rune
	spaced    bool // a space follows each separator
	header    []string
	line      int   // of the header
	end       int64 // the offset after the header
	required  int   // how many fields a row needs to reach the caller's columns
	regular   bool  // the header has several names, and the first rows match it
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
	missing := slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return ColumnIndex(widest, name) >= 0 })
	missing = append(missing, columns[0]) // the widest row may have them all, and yet be no header
	return best, fmt.Errorf("the header must have the column %q, got %.40q", missing[0], widest[:min(len(widest), 20)])
}

// record is a row at the start of a file.
type record struct {
	fields []string
	line   int
	end    int64 // the offset after the row
}

// firstRows returns the rows that may be the header, and one more.
func (l layout) firstRows(head []byte) (all []record) {
	for rows := l.reader(bytes.NewReader(head)); len(all) < maxTitleRows+2; {
		fields, err := rows.Read()
		if err != nil {
			break
		}
		line, _ := rows.FieldPos(0)
		all = append(all, record{fields, line, rows.InputOffset()})
	}
	return all
}

// findHeader reports whether one of the first rows has the columns. If none has, it leaves the row with the most fields in l.header.
func (l *layout) findHeader(head []byte, columns []string) (found bool) {
	rows := l.firstRows(head)
	for i, row := range rows[:min(len(rows), maxTitleRows+1)] {
		lacks := func(name string) bool { return ColumnIndex(row.fields, name) < 0 }
		if slices.ContainsFunc(columns, lacks) || i > 0 && row.continues(rows[i-1]) {
			if !found && len(row.fields) > len(l.header) {
				l.header = row.fields
			}
			continue
		}
		candidate := layout{separator: l.separator, spaced: l.spaced, header: row.fields, line: row.line, end: row.end}
		candidate.regular = row.heads(rows[i+1:])
		for _, name := range columns {
			candidate.required = max(candidate.required, ColumnIndex(row.fields, name)+1)
		}
		if !found || candidate.betterThan(*l) {
			*l, found = candidate, true
		}
	}
	return found
}

// continues reports whether r is a row of the same table as the row above it. It is then no header, even if it has a column's name.
func (r record) continues(above record) bool {
	return r.line == above.line+1 && countText(above.fields) >= max(countText(r.fields), minTableWidth)
}

// heads reports whether r has several names, and each of the rows below it has a field for each.
func (r record) heads(below []record) bool {
	differs := func(row record) bool { return len(row.fields) != len(r.fields) }
	return countText(r.fields) > 1 && len(below) > 0 && !slices.ContainsFunc(below, differs)
}

func countText(fields []string) (n int) {
	for _, field := range fields {
		if hasText(field) {
			n++
		}
	}
	return n
}

// isTitleOf reports whether the header of l is only a title, which is named like a column of the table below it.
func (l layout) isTitleOf(table layout) bool {
	return countText(l.header) == 1 && table.regular && l.line < table.line
}

func (l layout) betterThan(other layout) bool {
	switch {
	case other.header == nil, other.isTitleOf(l):
		return true
	case l.isTitleOf(other):
		return false
	case l.line != other.line:
		return l.line < other.line
	case l.separator == other.separator && l.spaced:
		return !slices.ContainsFunc(other.header[1:], func(name string) bool { return !strings.HasPrefix(name, " ") })
	}
	return len(l.header) > len(other.header)
}

func (l layout) checkUnique(columns []string) error {
	for _, name := range columns {
		if i := ColumnIndex(l.header, name); slices.Contains(l.header[i+1:], l.header[i]) {
			return fmt.Errorf("the header must have the column %q once, got it twice", name)
		}
	}
	return nil
}

// ColumnIndex returns the index of a column, or -1. Unless a name matches exactly, case and surrounding space do not count.
func ColumnIndex(header []string, name string) int {
	if i := slices.Index(header, name); i >= 0 {
		return i
	}
	plain := func(s string) string { return norm.NFC.String(strings.TrimSpace(s)) }
	return slices.IndexFunc(header, func(column string) bool { return strings.EqualFold(plain(column), plain(name)) })
}
