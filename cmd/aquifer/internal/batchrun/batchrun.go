// Package batchrun implements aquifer batch, a client of a node's Files and Batches API. See docs/guides/batches.md.
//
// A run checks the input and converts it into a spool of requests (input.go). Each request has a key, which is its hash (key.go).
// The run sends those that have no successful result as batches (send.go), and appends their results to a journal (journal.go).
// It then writes the output from the journal (output.go). The journal stays until the user discards it. It also takes in the
// user's edits of the output (import.go, edits.go), so no rerun loses a result or an edit.
//
// # Input
//
// CSV and JSON may be gzipped, and in UTF-8 or in UTF-16 with a byte order mark. A line or a row may have 32 MB, and a
// table in one JSON object 256 MB. Anthropic's requests may be lines or in {"requests": [...]}. Azure's lines go to
// AZURE_OPENAI_ENDPOINT.
//
// A cell is sent as the sheet shows it, such as $1,200 or 007, and a merged cell gives its value to each of its rows. A
// sheet that far values would stretch over more than 16 million mostly empty cells is rejected. An empty cell far to
// the right of its row only loses its format.
//
// # Results
//
// Rows with the same prompt are separate calls, and each keeps its own answer. An empty answer, such as a refusal, has
// an error but counts as answered. A failure inside a 200 counts as failed. In a CSV output, a field that a spreadsheet
// would run as a formula gets a leading apostrophe.
//
// The journal holds no API key, and stays if the output is deleted or renamed. The temporary node finishes the calls in
// flight and saves their answers even if the command is killed. Until it exits, the API key is in its private temporary
// directory.
//
// A run also stops early if the target has never been reachable, or if the output's disk is full. If it is repeated
// within a day, no answer is lost.
package batchrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/aquifer-fleet/aquifer/internal/disk/textfile"
)

// Options describe a run.
type Options struct {
	Input     io.Reader
	InputName string // for messages
	Encoding  textfile.Encoding
	Output    string // a path
	Prompt    Prompt // the zero value if the input has whole requests

	// Connect returns a client of the node. The run calls it once, unless it has nothing to send. A temporary node gets the journal,
	// so that it can call Drain after the run has ended.
	Connect func(api API, tag string, journal *os.File) (*Client, error)

	Limit     int   // send at most the first Limit requests; 0 for all
	MaxTokens int64 // 0 for no limit
	KeepGoing bool  // do not stop when all calls fail alike
	Fresh     bool  // discard the results of earlier runs

	Note func(text string)
	Show func(Progress)

	dry bool
}

// API is a family of request formats.
type API string

// The APIs. Their values are the names of their providers.
const (
	OpenAI    API = "openai"
	Anthropic API = "anthropic"
	Azure     API = "azure" // OpenAI's requests, in the lines of Azure's Batch API
)

// Summary describes a finished run.
type Summary struct {
	Lines, Failed int
	Reused        int      // the lines whose results earlier runs have paid for
	Skipped       int      // the rows that have no text for the prompt
	Omitted       int      // the lines past Options.Limit that have no result
	CutOff        int      // the answers that end at the token limit
	Empty         int      // the rows whose response is a result without text, such as a refusal
	Mismatched    int      // the rows whose answer breaks the schema
	Spare         int      // the results in the journal that the output does not show
	Journal       string   // its directory
	Copies        []string // notes on the copies of edited files
	Tokens        int64
	FirstError    string
}

// InputError is a fault in the input, the output's path or the options. Nothing has been sent.
type InputError struct{ error }

func invalid(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Run sends the lines that lack a result, and writes the output. After an error, the output is unchanged, and a file beside it has
// the lines that have finished.
func Run(ctx context.Context, o Options) (Summary, error) {
	s, err := open(ctx, o)
	if err != nil {
		return Summary{}, err
	}
	defer s.close()
	if s.journal.pending() > 0 || s.state.resumed {
		if err := s.run(ctx); err != nil {
			s.showFinished(context.WithoutCancel(ctx))
			return Summary{}, s.explainFullDisk(err)
		}
	}
	summary, err := writeOutput(ctx, s.state, s.input, s.journal)
	if err != nil {
		return Summary{}, s.explainFullDisk(fmt.Errorf("write %s: %w", o.Output, err))
	}
	summary.Reused += s.reused
	summary.Tokens = s.tokens
	return summary, nil
}

// open checks the input, and finds the results that earlier runs have paid for. The caller must close the sender.
func open(ctx context.Context, o Options) (_ *sender, err error) {
	s := &sender{Options: o}
	if s.state, err = openState(o.Output); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.input, err = readInput(ctx, o, s.state); err != nil {
		return nil, err
	}
	if s.journal, err = openJournal(ctx, s.state, s.input, o); err != nil {
		return nil, err
	}
	if !o.Fresh {
		if err := importOutput(s.state, s.input, s.journal, o.Note); err != nil {
			return nil, err
		}
	}
	if err := s.reuse(!s.state.resumed); err != nil {
		return nil, err
	}
	if s.state.outputWasDeleted() && s.reused > 0 {
		o.Note(fmt.Sprintf("%s is gone, but its answers are kept, so this run reuses %d; to pay for new ones, add --fresh",
			o.Output, s.reused))
	}
	return s, nil
}

// reuse gives requests the results that were paid for under other keys. complete means that no earlier result is still at a node.
func (s *sender) reuse(complete bool) error {
	if err := reuseEquivalents(s.input, s.journal); err != nil {
		return err
	}
	if err := reuseFormer(s.input, s.journal, s.Note); err != nil {
		return err
	}
	s.reused = s.journal.succeeded
	if !complete {
		return nil
	}
	return s.journal.markFormatted(s.input)
}

func (s *sender) close() {
	if s.journal != nil {
		_ = s.journal.file.Close()
	}
	if s.input != nil {
		_ = s.input.spool.Close()
	}
	s.state.close()
}

// showFinished writes the partial output, if the run has reached a node and has any results.
func (s *sender) showFinished(ctx context.Context) {
	if s.client == nil || s.journal.succeeded == 0 {
		return
	}
	notes, err := writePartial(ctx, s.state, s.input, s.journal)
	if err != nil {
		notes = []string{fmt.Sprintf("the finished lines are kept, but %s could not be written: %v", s.state.partial(), err)}
	}
	for _, note := range notes {
		s.Note(note)
	}
}

// ErrStopped wraps the reason why a run has stopped before its last line.
var ErrStopped = errors.New("stopped")
