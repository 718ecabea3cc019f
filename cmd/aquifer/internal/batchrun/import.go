package batchrun

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// importer moves what only the previous output has into the journal: the user's edits, and the results of an output that was copied
// without its journal or written by v0.4.0.
type importer struct {
	file    *bufio.Reader
	input   *input
	journal *journal
	edited  bool     // the file may differ from what the last run wrote
	columns []string // that the last run wrote, without the user's
	longest int64    // the most output tokens of a result that the journal lacked
}

func importOutput(st *state, in *input, j *journal, note func(string)) error {
	if st.outputIsMissing() {
		return nil
	}
	hash, err := hashFile(st.output)
	if err != nil {
		return err
	}
	file, err := os.Open(st.output)
	if err != nil {
		return err
	}
	defer file.Close()
	m := &importer{file: bufio.NewReader(file), input: in, journal: j, edited: hash != st.written.Output, columns: st.written.Columns}
	f := in.format
	if in.native != nil && !isWorkbook(m.file) { // v0.4.0 wrote no workbook, whatever the name
		f = in.native
	}
	_, isTable := f.(*tableFormat)
	switch err := f.read(m); {
	case errors.As(err, new(*fs.PathError)):
		return err
	case err != nil && isTable && len(m.columns) > 0: // the journal has its answers
		note(fmt.Sprintf("%s will be written again from the kept answers, and may lack your edits: %v", st.output, err))
		st.written.Output = unreadOutput
	case err != nil:
		return invalid("--output must be a new file or an earlier output for such an input, got %s (%w); remove it or name another",
			st.output, err)
	}
	return j.guessLimit(m.longest)
}

// add stores a success that the journal lacks.
func (m *importer) add(r batchwire.Result) error {
	if m.journal.has(r.CustomID) || m.journal.failureOf(r) != "" {
		return nil
	}
	if _, output := completionIn(r).tokens(); output != nil {
		m.longest = max(m.longest, *output)
	}
	return m.journal.put(r)
}

// update is add for a format that holds the whole response, which the user may have edited.
func (m *importer) update(r batchwire.Result) error {
	if !m.edited || !m.journal.has(r.CustomID) || m.journal.failureOf(r) != "" {
		return m.add(r)
	}
	stored, err := m.journal.get(r.CustomID)
	if err != nil || slices.Equal(stored.Response.Body, r.Response.Body) {
		return err
	}
	return m.journal.put(r)
}

// record is a row by its columns' names.
type record map[string]cell

func recordOf(columns []string, row []cell) record {
	r := make(record, len(row))
	for i, c := range row {
		r[columns[i]] = c
	}
	return r
}

func (f *tableFormat) read(m *importer) error {
	required := []string{hashColumn + f.suffix, answerColumn + f.suffix}
	table, err := openTable(m.file, textfile.Encoding{}, required, maxResultBytes)
	if err != nil {
		return err
	}
	own, rows := slices.Concat(f.ownColumns(), m.columns), f.newRowMatcher(m.columns)
	for known := 0; ; {
		row, line, err := table.next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case isEncodingError(err):
			return err
		case err != nil:
			return fmt.Errorf("line %d: %w", line, err)
		}
		for _, name := range required {
			if textfile.ColumnIndex(table.columns(), name) < 0 {
				return fmt.Errorf("line %d is not a result of aquifer batch", line)
			}
		}
		for ; known < len(table.columns()); known++ {
			name := table.columns()[known]
			if isOwn := textfile.ColumnIndex(own, name) >= 0; !isOwn && !slices.Contains(f.added, name) {
				f.added = append(f.added, name)
			}
		}
		if sheet, ok := table.(*workbookReader); ok {
			sheet.unformat(row, f.input) // a format must not round an answer or the user's own numbers
		}
		r := recordOf(table.columns(), row)
		field := func(name string) string {
			return cellAt(row, textfile.ColumnIndex(table.columns(), name+f.suffix)).text()
		}
		id := field(hashColumn)
		err = cmp.Or(importResult(m, field), f.importAnswerEdits(m, id, r), f.importRowEdits(m, rows, id, r))
		if err != nil {
			return err
		}
	}
}

// importResult stores the result that a row shows, unless it is a failure.
func importResult(m *importer, field func(name string) string) error {
	answer, note := field(answerColumn), field(errorColumn)
	reason, isEmpty := strings.CutPrefix(note, emptyNote)
	switch {
	case isEmpty:
	case answer == "":
		return nil
	case note == cutOffNote:
		reason = lengthReason
	case note == "", note == tooLongNote, strings.HasPrefix(note, mismatchNote):
		reason = ""
	default:
		return nil
	}
	return m.add(success(field(hashColumn), completionOf(answer, reason, field(inputTokensColumn), field(outputTokensColumn))))
}
