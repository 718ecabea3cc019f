package batchrun

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// format writes an output file, and reads it back.
type format interface {
	write(w io.Writer, lines iter.Seq[outputLine]) error
	// read passes an earlier output to the importer. It fails on a file that it has not written.
	read(m *importer) error
}

// outputLine is a request with its result, which is zero for a row that was not sent.
type outputLine struct {
	request
	result                batchwire.Result
	failure               string     // why the request has failed, or ""
	completion            completion // zero for a failure
	answerEdits, rowEdits record
}

// chooseFormat sets the format of the output. Its name decides, except that the inputs of v0.4.0 keep their format under any name
// but a workbook's.
func (in *input) chooseFormat(src source, o Options) error {
	named, actual := kindOfName(o.Output), linesFile
	var columns int
	switch src := src.(type) {
	case *jsonSource:
		in.format, in.native = src.format, src.format
		if named == workbookFile {
			in.format, actual = newTableFormat(workbookFile, []string{"custom_id"}, nil), workbookFile
		}
	case *tableSource:
		f := src.outputFormat(o.Output)
		in.format, actual = f, f.kind
		columns = len(f.ownColumns())
		if sheet, ok := src.table.(*workbookReader); ok && actual == workbookFile && sheet.unwritable != nil {
			return sheet.unwritable
		}
	}
	_, notFound := os.Stat(o.Output)
	switch {
	case named == parquetFile && (notFound != nil || actual == parquetFile):
		return invalid("--output must be CSV, JSON or .xlsx, got the Parquet file %s; pandas converts it with to_parquet", o.Output)
	case actual == workbookFile && in.lines >= excelize.TotalRows:
		return invalid("an .xlsx output must have fewer than %d rows, got %d; name a CSV file", excelize.TotalRows, in.lines)
	case actual == workbookFile && columns > excelize.MaxColumns:
		return invalid("an .xlsx output must have at most %d columns, got %d; delete the input's last columns, "+
			"or name a CSV file", excelize.MaxColumns, columns)
	case actual == workbookFile && in.endpoint != chatEndpoint && in.endpoint != messagesEndpoint:
		return invalid("an .xlsx output needs chat requests, got %s; name a .jsonl file", in.endpoint)
	case named != "" && named != actual, strings.HasSuffix(strings.ToLower(o.Output), ".xls"):
		o.Note(fmt.Sprintf("%s will be %s despite its name, because the input is", o.Output, actual))
	}
	return nil
}

func (s *tableSource) outputFormat(path string) *tableFormat {
	f := newTableFormat(kindOfName(path), s.table.columns(), s.Schema)
	f.source = s.table
	if strings.HasSuffix(strings.ToLower(path), ".tsv") {
		f.separator = '\t'
	}
	switch table := s.table.(type) {
	case *csvReader:
		if f.separator = table.Separator; f.kind != workbookFile { // the user's spreadsheet expects that separator
			f.kind = csvFile
		}
	case *workbookReader:
		f.kind = cmp.Or(f.kind, workbookFile)
	default:
		f.kind = cmp.Or(f.kind, linesFile)
	}
	return f
}

// outputWriter joins the requests with their results.
type outputWriter struct {
	input   *input
	journal *journal
	partial bool // write only the successes
	summary Summary
}

// writeOutput replaces the output with the results of all requests, in input order.
func writeOutput(ctx context.Context, st *state, in *input, j *journal) (Summary, error) {
	w := &outputWriter{input: in, journal: j, summary: Summary{Spare: len(j.others), Journal: st.dir}}
	if err := w.writeDraft(ctx, st); err != nil {
		return Summary{}, err
	}
	var columns []string
	if table, ok := in.format.(*tableFormat); ok {
		w.summary.Empty, w.summary.Mismatched, columns = table.empty, table.mismatched, table.ownColumns()
	}
	var err error
	w.summary.Copies, err = st.publish(columns)
	return w.summary, err
}

// writePartial writes the successes of a run that has stopped to a file beside the output, and describes it.
func writePartial(ctx context.Context, st *state, in *input, j *journal) (notes []string, err error) {
	w := &outputWriter{input: in, journal: j, partial: true}
	if err := w.writeDraft(ctx, st); err != nil {
		return nil, err
	}
	notes, err = st.publishPartial()
	return append(notes, fmt.Sprintf("%s has the lines that have finished: %d", st.partial(), w.summary.Lines)), err
}

func (w *outputWriter) writeDraft(ctx context.Context, st *state) error {
	if err := w.journal.file.Sync(); err != nil { // it may have results that only the previous output had
		return err
	}
	f, err := os.Create(st.path(draftFile))
	if err != nil {
		return err
	}
	if old, err := os.Stat(st.output); err == nil {
		_ = f.Chmod(old.Mode()) // some file systems have no modes
	}
	buffer := bufio.NewWriter(f)
	var readErr error
	err = w.input.format.write(buffer, func(yield func(outputLine) bool) { readErr = w.eachLine(ctx, yield) })
	return cmp.Or(err, readErr, buffer.Flush(), f.Sync(), f.Close())
}

// eachLine yields the lines within Options.Limit, and the others that have a result.
func (w *outputWriter) eachLine(ctx context.Context, yield func(outputLine) bool) error {
	c := w.input.cursor()
	for i := 0; ctx.Err() == nil; i++ {
		req, err := c.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if (req.OverLimit || w.partial) && !w.journal.has(req.Key) {
			w.summary.Omitted++
			continue
		}
		l, err := w.join(i, req)
		if err != nil {
			return err
		}
		if w.partial && l.failure != "" {
			continue
		}
		if w.summary.count(l); !yield(l) {
			return nil
		}
	}
	return ctx.Err()
}

// join returns the i-th line of the input.
func (w *outputWriter) join(i int, req request) (l outputLine, err error) {
	l.request = req
	if w.input.rows != nil {
		l.rowEdits, err = w.journal.editsOf(w.input.rows[i])
	}
	k, sent := parseKey(req.Key)
	if err != nil || !sent {
		return l, err
	}
	if l.result, err = w.journal.get(req.Key); err != nil {
		return l, err
	}
	if l.failure = w.journal.failureOf(l.result); l.failure == "" {
		l.completion = completionIn(l.result)
	}
	l.answerEdits, err = w.journal.editsOf(k)
	return l, err
}

func (s *Summary) count(l outputLine) {
	s.Lines++
	switch {
	case l.Key == "":
		s.Skipped++
	case l.failure != "":
		s.Failed, s.FirstError = s.Failed+1, cmp.Or(s.FirstError, l.failure)
	case l.OverLimit:
		s.Reused++
		s.Spare--
	}
	if l.completion.isCutOff() {
		s.CutOff++
	}
}
