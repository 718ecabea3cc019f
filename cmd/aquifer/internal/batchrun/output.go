package batchrun

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/aquifer-fleet/aquifer/internal/batchwire"
	"github.com/aquifer-fleet/aquifer/internal/textfile"
)

// format writes an output file, and reads it back.
type format interface {
	api() API
	writeHeader(w io.Writer) error
	// write writes the line of a request, and returns why that has failed, or "". The result is zero for a row that was not sent.
	write(w io.Writer, req request, r batchwire.Result) (failure string, err error)
	// read passes the successes in an output to add, with their keys as custom IDs. It fails on a file that it has not written.
	read(text *bufio.Reader, add func(batchwire.Result) error) error
}

// importOutput adds the successes of the previous output to the journal.
func importOutput(path string, f format, j *journal) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	var writeErr error
	text, err := textfile.NewReader(file)
	if err == nil {
		if _, err := text.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}
		err = f.read(text, func(r batchwire.Result) error {
			writeErr = j.add(r)
			return writeErr
		})
	}
	if err != nil && writeErr == nil {
		return invalid("--output must be a new file or an earlier output for such an input, got %s (%w); remove it or name another", path, err)
	}
	return err
}

// writeOutput replaces the output with the results of all requests, in input order.
func writeOutput(ctx context.Context, st *state, in *input, j *journal) (Summary, error) {
	f, err := os.Create(st.path(outputFile))
	if err != nil {
		return Summary{}, err
	}
	if old, err := os.Stat(st.output); err == nil {
		_ = f.Chmod(old.Mode()) // some file systems have no modes
	}
	w := bufio.NewWriter(f)
	summary, err := writeLines(ctx, w, in, j)
	if err := cmp.Or(err, w.Flush(), f.Sync(), f.Close()); err != nil {
		return Summary{}, err
	}
	if rows, ok := in.format.(*csvFormat); ok {
		summary.CutOff = rows.cutOff
	}
	return summary, os.Rename(f.Name(), st.output)
}

func writeLines(ctx context.Context, w io.Writer, in *input, j *journal) (s Summary, err error) {
	if err := in.format.writeHeader(w); err != nil {
		return s, err
	}
	for c := in.cursor(); ctx.Err() == nil; s.Lines++ {
		req, err := c.next()
		var result batchwire.Result
		switch {
		case errors.Is(err, io.EOF):
			return s, nil
		case req.Key == "":
			s.Skipped++
		case err == nil:
			result, err = j.get(req.Key)
		}
		if err != nil {
			return s, err
		}
		failure, err := in.format.write(w, req, result)
		if err != nil {
			return s, err
		}
		if failure != "" {
			s.Failed, s.FirstError = s.Failed+1, cmp.Or(s.FirstError, failure)
		}
	}
	return s, ctx.Err()
}

// failureOf describes why a request has failed, or returns "".
func failureOf(r batchwire.Result) string {
	switch {
	case succeeded(r):
		return ""
	case r.Response != nil:
		return fmt.Sprintf("%d: %s", r.Response.StatusCode, errorMessage(r.Response.Body))
	case r.Error != nil:
		return r.Error.Code + ": " + r.Error.Message
	}
	return "no response"
}

// errorMessage returns the message in the body of an error response, or else the start of the body.
func errorMessage(body []byte) string {
	var parsed any
	_ = json.Unmarshal(body, &parsed, lenient) // it stays nil
	for _, name := range []string{"error", "message"} {
		if object, ok := parsed.(map[string]any); ok && object[name] != nil {
			parsed = object[name]
		}
	}
	if text, ok := parsed.(string); ok {
		return fmt.Sprintf("%.1000s", strings.TrimSpace(text))
	}
	return fmt.Sprintf("%.300s", body)
}
