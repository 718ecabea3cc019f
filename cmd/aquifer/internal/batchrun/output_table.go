package batchrun

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/xuri/excelize/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// The columns of a result, which follow the input's.
const (
	answerColumn       = "answer"
	inputTokensColumn  = "input_tokens"
	outputTokensColumn = "output_tokens"
	errorColumn        = "error"
	hashColumn         = "request_hash"
)

// These texts start the error column of a row that has a result. The row has not failed, so the next run keeps it.
const (
	emptyNote    = "empty answer: "
	cutOffNote   = "cut off: the answer has reached the token limit"
	mismatchNote = "the answer does not match the schema: "
	tooLongNote  = "the answer is too long for Excel, and this cell has only its start"
)

// tableFormat is the input's table with the columns of the results, and then those that the user has added to the output.
type tableFormat struct {
	kind      fileKind
	separator rune        // of a CSV file
	source    tableReader // nil if the input has whole requests
	input     []string    // the input's columns
	schema    *Schema     // may be nil
	suffix    string      // of the result's columns
	added     []string    // the user's columns

	empty, mismatched int // the written rows with those notes
}

// newTableFormat numbers the result's columns if the input has one of their names.
func newTableFormat(kind fileKind, input []string, schema *Schema) *tableFormat {
	f := &tableFormat{kind: kind, separator: ',', input: input, schema: schema}
	taken := func(column string) bool {
		return slices.Contains(f.fixedColumns(), strings.ToLower(strings.TrimSpace(column)))
	}
	for n := 2; slices.ContainsFunc(input, taken); n++ {
		f.suffix = fmt.Sprint("_", n)
	}
	return f
}

func (f *tableFormat) fixedColumns() []string {
	names := []string{answerColumn, inputTokensColumn, outputTokensColumn, errorColumn, hashColumn}
	for i := range names {
		names[i] += f.suffix
	}
	return names
}

// answerColumns returns the column of the answer and those of the schema's fields. A field whose name is taken gets a prefix.
func (f *tableFormat) answerColumns() []string {
	names, taken := []string{answerColumn + f.suffix}, slices.Concat(f.input, f.fixedColumns())
	if f.schema == nil {
		return names
	}
	for _, name := range f.schema.fields {
		for textfile.ColumnIndex(taken, name) >= 0 {
			name = names[0] + "_" + name
		}
		names, taken = append(names, name), append(taken, name)
	}
	return names
}

// ownColumns returns all columns but the user's.
func (f *tableFormat) ownColumns() []string {
	return slices.Concat(f.input, f.answerColumns(), f.fixedColumns()[1:])
}

func (f *tableFormat) newWriter(w io.Writer) (tableWriter, error) {
	switch columns := append(f.ownColumns(), f.added...); f.kind {
	case workbookFile:
		return newWorkbookWriter(w, columns, f.source)
	case csvFile:
		return newCSVWriter(w, columns, f.separator)
	default:
		return &jsonWriter{w: w, columns: columns, array: f.kind == arrayFile}, nil
	}
}

func (f *tableFormat) write(w io.Writer, lines iter.Seq[outputLine]) error {
	rows, err := f.newWriter(w)
	if err != nil {
		return err
	}
	answerColumns := f.answerColumns()
	for l := range lines {
		answers, fault := f.answerCells(l.completion)
		for i, name := range answerColumns {
			answers[i] = cmp.Or(l.answerEdits[name], answers[i])
		}
		input, output := l.completion.tokens()
		row := slices.Concat(l.Row, make([]cell, len(f.input)-len(l.Row)), answers)
		row = append(row, numberCell(input), numberCell(output), optionalCell(f.note(l, fault)), optionalCell(l.Key))
		for _, name := range f.added {
			row = append(row, cmp.Or(l.rowEdits[name], nullCell))
		}
		if err := rows.write(row, l.Line); err != nil {
			return err
		}
	}
	return rows.finish()
}

// answerCells returns the cells of answerColumns, and how the answer breaks the schema, or "".
func (f *tableFormat) answerCells(c completion) (cells []cell, fault string) {
	answer, _ := c.text()
	if f.schema != nil {
		cells, fault = f.schema.split(answer)
	}
	return append([]cell{optionalCell(answer)}, cells...), fault
}

// note returns the text of a row's error column, and counts it.
func (f *tableFormat) note(l outputLine, schemaFault string) string {
	switch answer, reason := l.completion.text(); {
	case l.Key == "":
		return "not sent: the row has no text for the prompt"
	case l.failure != "":
		return l.failure
	case answer == "":
		f.empty++
		return emptyNote + cmp.Or(reason, "no reason given")
	case l.completion.isCutOff():
		return cutOffNote
	case schemaFault != "":
		f.mismatched++
		return mismatchNote + schemaFault
	case f.kind == workbookFile && len(utf16.Encode([]rune(answer))) > excelize.TotalCellChars:
		return tooLongNote
	}
	return ""
}

func optionalCell(text string) cell {
	if text == "" {
		return nullCell
	}
	return textCell(text)
}

func numberCell(n *int64) cell {
	if n == nil {
		return nullCell
	}
	return cell(strconv.FormatInt(*n, 10))
}
