package batchrun

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

var (
	formula = regexp.MustCompile(`^[\s\p{Z}\x00]*[=+\-@＝＋－＠]`)
	number  = regexp.MustCompile(`^ *[+-]\d*[.,]?\d+([eE][+-]?\d+)?%? *$`)
)

// escapeFormula puts an apostrophe before a field that a spreadsheet would run as a formula.
func escapeFormula(field string) string {
	if formula.MatchString(field) && !number.MatchString(field) {
		return "'" + field
	}
	return field
}

// csvReader reads a CSV file. Every field stays text.
type csvReader struct {
	*textfile.Table
	isOutput  bool // of aquifer batch, so its formulas are escaped
	unescaped int  // the fields whose apostrophe was removed
	merged    int  // the line of the first row that looks like several, or 0
}

func newCSVReader(text *bufio.Reader, columns []string, limit int) (*csvReader, error) {
	table, err := textfile.NewTable(text, columns, limit)
	if err != nil {
		return nil, err
	}
	isHash := func(name string) bool { return strings.HasPrefix(name, hashColumn) }
	return &csvReader{Table: table, isOutput: slices.ContainsFunc(table.Header, isHash)}, nil
}

func (r *csvReader) columns() []string { return r.Header }

func (r *csvReader) next() ([]cell, int, error) {
	fields, line, err := r.Next()
	if errors.As(err, new(textfile.RowError)) {
		err = badLineError{err}
	}
	if r.merged == 0 && r.looksMerged(fields) {
		r.merged = line
	}
	row := make([]cell, len(fields))
	for i, field := range fields {
		if rest, ok := strings.CutPrefix(field, "'"); ok && r.isOutput && escapeFormula(rest) == field {
			field = rest
			r.unescaped++
		}
		row[i] = textCell(field)
	}
	return row, line, err
}

// escaped returns a row of an earlier output with its apostrophes. For another file, it returns nil.
func (r *csvReader) escaped(row []cell) (cells []cell) {
	if r.isOutput {
		for _, c := range row {
			cells = append(cells, textCell(escapeFormula(c.text())))
		}
	}
	return cells
}

// looksMerged reports whether a row spans lines that would each be a whole row. Two stray quotes make such a row, and it is valid CSV.
func (r *csvReader) looksMerged(fields []string) bool {
	separator := string(r.Separator)
	lines := strings.Split(strings.Join(fields, separator), "\n")
	isPart := func(line string) bool { return line == "" || strings.Count(line, separator) < len(fields)-1 }
	return len(lines) > 1 && !slices.ContainsFunc(lines, isPart)
}

func (r *csvReader) notes() (notes []string) {
	if r.merged > 0 && !r.isOutput {
		notes = append(notes, fmt.Sprintf("may have a stray quote on line %d, which joins several lines into one row", r.merged))
	}
	if r.unescaped > 0 {
		notes = append(notes, "is an earlier output, so the apostrophes before its formulas are not sent")
	}
	return append(notes, headerNotes(r.HeaderLine())...)
}

func headerNotes(line int) []string {
	if line <= 1 {
		return nil
	}
	return []string{fmt.Sprintf("has its header on line %d, and the lines above it are not sent", line)}
}

type csvWriter struct{ rows *csv.Writer }

func newCSVWriter(w io.Writer, columns []string, separator rune) (csvWriter, error) {
	if _, err := io.WriteString(w, textfile.ByteOrderMark); err != nil {
		return csvWriter{}, err
	}
	c := csvWriter{csv.NewWriter(w)}
	c.rows.Comma = separator
	return c, c.write(headerRow(columns), 0)
}

func headerRow(columns []string) []cell {
	row := make([]cell, len(columns))
	for i, name := range columns {
		row[i] = textCell(name)
	}
	return row
}

func (c csvWriter) write(row []cell, _ int) error {
	fields := make([]string, len(row))
	for i, value := range row {
		fields[i] = escapeFormula(value.text())
	}
	return c.rows.Write(fields)
}

func (c csvWriter) finish() error {
	c.rows.Flush()
	return c.rows.Error()
}
