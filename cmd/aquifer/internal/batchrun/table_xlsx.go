package batchrun

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

const (
	// maxTitleRows is how many rows may precede the header.
	maxTitleRows = 30
	// maxUnpacked bounds the content of a workbook, which is read in memory.
	maxUnpacked = 4 << 30
	// maxExactInteger is the largest integer of which Excel keeps every digit.
	maxExactInteger = 1e15 - 1

	calculateAdvice = "recalculate and save the file in a spreadsheet program"
)

// workbookReader reads a sheet of an Excel workbook.
type workbookReader struct {
	book    *excelize.File
	formats *numberFormats
	sheet   string
	rows    [][]string // as the library formats them
	header  int        // a line number, as is line
	line    int
	names   []string
	stored  []cell          // the current row, with its numbers unformatted
	merges  map[int][]merge // by their first line
	merged  []merge         // those that reach the current row

	unwritable   error    // why the sheet cannot get columns for results, or nil
	needed       []string // the columns whose formulas must have values
	uncalculated bool     // the program that wrote the file has left its formulas to the spreadsheet
	zeroFormula  string   // the name of a cell whose 0 may be a placeholder
}

// newWorkbookReader finds the first visible sheet that has the columns, starting with the active one.
func newWorkbookReader(file io.Reader, columns []string) (*workbookReader, error) {
	// With equal limits, the library puts no part of the workbook into a temporary file.
	book, err := excelize.OpenReader(file, excelize.Options{
		UnzipSizeLimit: maxUnpacked, UnzipXMLSizeLimit: maxUnpacked, ShortDatePattern: shortDate,
	})
	if err != nil || book.SheetCount == 0 {
		return nil, errors.New("the file must be text or an .xlsx workbook, got another or a damaged ZIP archive; unpack it, or save it as .xlsx")
	}
	var seen []string
	for _, sheet := range append([]string{book.GetSheetName(book.GetActiveSheetIndex())}, book.GetSheetList()...) {
		if visible, _ := book.GetSheetVisible(sheet); !visible {
			continue
		}
		rows, err := firstRows(book, sheet)
		header := findHeader(rows, columns)
		var unwritable error
		if err == nil && header > 0 {
			if unwritable, err = dropFarCells(book, sheet); err == nil {
				rows, err = book.GetRows(sheet)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("sheet %q: %w", sheet, err)
		}
		if header > 0 {
			r := &workbookReader{book: book, sheet: sheet, rows: rows, header: header, line: header, names: rows[header-1]}
			r.formats = newNumberFormats(book)
			r.unwritable = unwritable
			if calc, _ := book.GetCalcProps(); calc.FullCalcOnLoad != nil {
				r.uncalculated = *calc.FullCalcOnLoad
			}
			for _, row := range rows[header:] { // a column may have no name
				r.names = append(r.names, make([]string, max(len(row)-len(r.names), 0))...)
			}
			err = r.readMerges()
			return r, err
		}
		if seen == nil && len(rows) > 0 {
			seen = rows[0]
		}
	}
	return nil, fmt.Errorf("a sheet must have the columns %q, got %.40q", columns, seen[:min(len(seen), 20)])
}

// firstRows returns the rows that may have the header.
func firstRows(book *excelize.File, sheet string) (first [][]string, _ error) {
	rows, err := book.Rows(sheet)
	if err != nil {
		return nil, err
	}
	for len(first) <= maxTitleRows && rows.Next() {
		row, err := rows.Columns()
		if err != nil { // GetRows also ends here
			break
		}
		first = append(first, row)
	}
	return first, rows.Close()
}

// findHeader returns the line of the first row that has the columns, or 0. A single cell above a wider header is a title.
func findHeader(rows [][]string, columns []string) (line int) {
	for i, row := range rows {
		lacks := func(name string) bool { return textfile.ColumnIndex(row, name) < 0 }
		switch {
		case slices.ContainsFunc(columns, lacks): // not the header
		case len(row) > 1:
			return i + 1
		case line == 0:
			line = i + 1
		}
	}
	return line
}

func (r *workbookReader) columns() []string { return r.names }

func (r *workbookReader) notes() []string {
	notes := headerNotes(r.header)
	if r.book.SheetCount > 1 {
		notes = append(notes, fmt.Sprintf("has several sheets, and only %q is sent", r.sheet))
	}
	if r.zeroFormula != "" {
		notes = append(notes, fmt.Sprintf("has formulas that may never have been calculated, and %s is sent as 0; %s", r.zeroFormula, calculateAdvice))
	}
	return notes
}

func (r *workbookReader) next() ([]cell, int, error) {
	for r.line < len(r.rows) {
		r.line++
		row := slices.Repeat([]cell{nullCell}, len(r.names))
		r.stored = slices.Clone(row)
		for i, shown := range r.rows[r.line-1] {
			row[i], r.stored[i] = r.cell(i, shown)
		}
		for _, name := range r.needed {
			if err := r.checkFormula(textfile.ColumnIndex(r.names, name)); err != nil {
				return nil, r.line, badLineError{err}
			}
		}
		if r.fillMerged(row) {
			return row, r.line, nil
		}
	}
	return nil, r.line, io.EOF
}

// checkFormula rejects a formula without a value, as openpyxl writes it. XlsxWriter stores 0 instead, which only gets a note.
func (r *workbookReader) checkFormula(column int) error {
	name := r.cellName(column)
	formula, _ := r.book.GetCellFormula(r.sheet, name)
	if formula == "" {
		return nil
	}
	kind, _ := r.book.GetCellType(r.sheet, name)
	isText := kind == excelize.CellTypeFormula // a calculated text may be empty
	switch value := r.rawValue(name); {
	case value == "" && !isText:
		return fmt.Errorf("the formula in %s must have a stored value, got only %.40q; %s", name, "="+formula, calculateAdvice)
	case value == "0" && r.uncalculated:
		r.zeroFormula = cmp.Or(r.zeroFormula, name)
	}
	return nil
}

// cell returns a value as the sheet shows it, such as 3.30, and as it is stored. The second must stay what earlier releases sent,
// because it finds the answers that they paid for.
func (r *workbookReader) cell(column int, text string) (shown, stored cell) {
	stored = optionalCell(text)
	if text == "" { // the library would return the first cell of a merged range
		return stored, stored
	}
	name := r.cellName(column)
	kind, _ := r.book.GetCellType(r.sheet, name)
	if kind == excelize.CellTypeBool && slices.Contains([]string{"TRUE", "FALSE"}, text) {
		stored = cell(strings.ToLower(text))
	}
	if kind != excelize.CellTypeNumber && kind != excelize.CellTypeUnset {
		return stored, stored
	}
	n, err := strconv.ParseFloat(r.rawValue(name), 64)
	if err != nil {
		return stored, stored
	}
	if isPlainNumber(text) {
		stored = cell(strconv.FormatFloat(n, 'f', -1, 64))
	}
	style, _ := r.book.GetCellStyle(r.sheet, name)
	if text = r.formats.show(style, n); isPlainNumber(text) {
		return cell(text), stored
	}
	return optionalCell(text), stored
}

func isPlainNumber(text string) bool {
	value := jsontext.Value(text)
	return value.Kind() == '0' && value.IsValid()
}

func (r *workbookReader) cellName(column int) string {
	name, _ := excelize.CoordinatesToCellName(column+1, r.line) // the column and the line exist
	return name
}

func (r *workbookReader) rawValue(name string) string {
	value, _ := r.book.GetCellValue(r.sheet, name, excelize.Options{RawCellValue: true})
	return value
}

// unformat gives the current row its stored numbers, except in the named columns.
func (r *workbookReader) unformat(row []cell, except []string) {
	for i, name := range r.names {
		if isPlainNumber(string(r.stored[i])) && !slices.Contains(except, name) {
			row[i] = r.stored[i]
		}
	}
}

// workbookWriter adds columns to the input's workbook, which keeps its formats, formulas and other sheets. For another input, it
// fills a new workbook.
type workbookWriter struct {
	w       io.Writer
	book    *excelize.File
	sheet   string
	present int // the columns that the sheet has already
	width   int // all columns
	lines   int // of the sheet
}

func newWorkbookWriter(w io.Writer, columns []string, input tableReader) (*workbookWriter, error) {
	b, header := &workbookWriter{w: w, width: len(columns)}, 0
	if in, ok := input.(*workbookReader); ok {
		b.book, b.sheet, b.present, b.lines, header = in.book, in.sheet, len(in.names), len(in.rows), in.header
	} else {
		b.book = excelize.NewFile()
		b.sheet = b.book.GetSheetName(0)
	}
	err := b.write(headerRow(columns), header)
	return b, err
}

func (b *workbookWriter) write(row []cell, line int) error {
	if b.present == 0 {
		b.lines++
		line = b.lines
	}
	values := make([]any, len(row)-b.present)
	for i, c := range row[b.present:] {
		values[i] = workbookValue(c)
	}
	start, err := excelize.CoordinatesToCellName(b.present+1, line)
	if err != nil {
		return err
	}
	return b.book.SetSheetRow(b.sheet, start, &values)
}

// workbookValue returns the value of a cell. A string is never a formula, so it needs no apostrophe.
func workbookValue(c cell) any {
	n, err := strconv.ParseFloat(string(c), 64)
	switch {
	case c.text() == "":
		return nil
	case c == "true", c == "false":
		return c == "true"
	case err == nil && math.Abs(n) <= maxExactInteger:
		return n
	}
	return c.text()
}

// finish states the sheet's range, because readers such as openpyxl in read-only mode ignore the cells outside it.
func (b *workbookWriter) finish() error {
	last, _ := excelize.CoordinatesToCellName(b.width, b.lines) // its row and its column exist
	if err := b.book.SetSheetDimension(b.sheet, "A1:"+last); err != nil {
		return err
	}
	return b.book.Write(b.w)
}
