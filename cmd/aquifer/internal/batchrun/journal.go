package batchrun

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/filelock"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// noResult is the offset of a request that has no result.
const noResult = -1

// unmarked is the formattedFrom of a journal that lacks the mark.
const unmarked = math.MaxInt64

// lenient accepts whatever JSON a provider responds with.
var lenient = json.JoinOptions(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))

// journal is an append-only file with every result that was paid for under one output. Its lines are batchwire.Results whose custom
// IDs are keys, and annotations. A later line replaces an earlier one with its key. A line that a crash has cut is ignored.
type journal struct {
	file     *os.File
	size     int64
	endpoint string // of every request
	// offsets has an entry for each request that the run asks for, and others for each other success. They are all that a run keeps
	// in memory for a line.
	offsets, others   map[key]int64
	succeeded, failed int // of offsets
	edits             map[key]int64
	limits            []tokenLimit // of earlier runs, oldest first
	formattedFrom     int64        // the offset of the mark; see markFormatted
	reader            *bufio.Reader
}

// annotation is a line of the journal that is no result: the cells that the user has edited under a key, a token limit,
// or the mark of markFormatted.
type annotation struct {
	Edited    string      `json:"edited,omitempty"`
	Cells     record      `json:"cells,omitempty"`
	Limit     *tokenLimit `json:"limit,omitzero"`
	Formatted bool        `json:"formatted,omitzero"`
}

// entry is any line of the journal.
type entry struct {
	batchwire.Result
	annotation
}

// openJournal locks and loads the journal. The temporary node of an interrupted run holds the lock until its last calls have ended.
func openJournal(ctx context.Context, st *state, in *input, o Options) (*journal, error) {
	f, err := os.OpenFile(st.path(journalFile), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	const interval, attemptsBeforeNote = 50 * time.Millisecond, 20
	for attempt := 0; ; attempt++ {
		if err = filelock.TryLock(f); !errors.Is(err, filelock.ErrLocked) {
			break
		}
		if attempt == attemptsBeforeNote {
			o.Note("waiting for the calls that the previous run left in flight")
		}
		if !ctxtime.Sleep(ctx, interval) {
			return nil, errors.Join(ctx.Err(), f.Close())
		}
	}
	j := &journal{
		file: f, endpoint: in.endpoint, offsets: in.keys, others: make(map[key]int64), edits: make(map[key]int64),
		reader: bufio.NewReader(nil), formattedFrom: unmarked,
	}
	if err == nil && o.dry {
		err = j.detach(st, o.Fresh)
	}
	if err == nil && o.Fresh && !o.dry {
		err = j.startOver(st, o)
	}
	if err == nil {
		err = j.load()
	}
	if err != nil {
		return nil, errors.Join(err, j.file.Close())
	}
	return j, nil
}

// detach replaces the file with a temporary copy, or with an empty one.
func (j *journal) detach(st *state, empty bool) error {
	scratch, err := st.scratch()
	if err != nil {
		return err
	}
	defer j.file.Close()
	if !empty {
		_, err = io.Copy(scratch, j.file)
	}
	j.file = scratch
	return err
}

// startOver discards the results. The output goes first, or the next run after a crash would import them from there.
func (j *journal) startOver(st *state, o Options) error {
	if err := st.setOutputAside(o.Note); err != nil {
		return err
	}
	if err := j.file.Truncate(0); err != nil {
		return err
	}
	st.startedOver, st.written = true, written{Partial: st.written.Partial}
	return st.saveWritten()
}

// load indexes what others have appended. Their failed lines are sent again.
func (j *journal) load() error {
	err := eachLine(io.NewSectionReader(j.file, j.size, math.MaxInt64-j.size), func(line []byte) error {
		var e entry
		if json.Unmarshal(line, &e, lenient) == nil {
			j.indexEntry(e)
		}
		j.size += int64(len(line))
		return nil
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	if _, err := j.file.WriteString("\n"); err != nil { // ends a line that was cut
		return err
	}
	return j.load()
}

func (j *journal) indexEntry(e entry) {
	switch edited, isEdit := parseKey(e.Edited); {
	case isEdit:
		j.edits[edited] = j.size
	case e.Formatted:
		j.formattedFrom = j.size
	case e.Limit != nil:
		j.limits = append(j.limits, *e.Limit)
	case j.failureOf(e.Result) == "":
		j.index(e.CustomID, j.size, true)
	}
}

// eachLine passes each line with its line end to f. A last line without one is an error.
func eachLine(r io.Reader, f func(line []byte) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, math.MaxInt)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		n, _, _ := bufio.ScanLines(data, false)
		switch {
		case n > 0:
			return n, data[:n], nil
		case atEOF && len(data) > 0:
			return 0, nil, io.ErrUnexpectedEOF
		}
		return 0, nil, nil
	})
	for lines.Scan() {
		if err := f(lines.Bytes()); err != nil {
			return err
		}
	}
	return lines.Err()
}

// parseResult decodes a line of a node's results. v0.4.0 checks only the start of a large body, so a line may turn invalid inside
// its response. That is a failure of its request, and must not withhold the other results.
func parseResult(line []byte) (r batchwire.Result, err error) {
	if err = json.Unmarshal(line, &r, lenient); err == nil || r.CustomID == "" || r.Response == nil {
		return r, err
	}
	message := fmt.Sprintf("the body of the %d response is not valid JSON", r.Response.StatusCode)
	r.Response, r.Error = nil, &batchwire.ResultError{Code: "invalid_response", Message: message}
	return r, nil
}

// failureOf describes why a request has failed, or returns "". It judges the response anew, because an earlier release, here or at
// the node, has taken any 2xx for a success.
func (j *journal) failureOf(r batchwire.Result) string {
	switch {
	case r.Response != nil:
		return llm.Judge(j.endpoint, r.Response.StatusCode, nil, r.Response.Content())
	case r.Error != nil:
		return r.Error.Code + ": " + r.Error.Message
	}
	return "no response"
}

func (j *journal) pending() int { return len(j.offsets) - j.succeeded - j.failed }

// lacks reports whether id is the key of a request that has no result yet.
func (j *journal) lacks(id string) bool {
	k, ok := parseKey(id)
	return ok && j.offsets[k] == noResult
}

// has reports whether id is the key of a result. Only a failure of this run counts as one.
func (j *journal) has(id string) bool {
	k, ok := parseKey(id)
	offset, wanted := j.offsets[k]
	return ok && (wanted && offset != noResult || j.isSpare(k))
}

// index records where the result of a request is.
func (j *journal) index(id string, offset int64, succeeded bool) {
	k, ok := parseKey(id)
	previous, wanted := j.offsets[k]
	switch {
	case !ok:
		return
	case !wanted:
		j.others[k] = offset
		return
	case previous == noResult && succeeded:
		j.succeeded++
	case previous == noResult:
		j.failed++
	}
	j.offsets[k] = offset
}

// append writes a line, and returns its offset.
func (j *journal) append(v any) (offset int64, err error) {
	line, err := json.Marshal(v, lenient)
	if err != nil {
		return 0, err
	}
	n, err := j.file.Write(append(line, '\n'))
	offset, j.size = j.size, j.size+int64(n)
	return offset, err
}

// put appends a result, which replaces any other of its request.
func (j *journal) put(r batchwire.Result) error {
	if _, ok := parseKey(r.CustomID); !ok {
		return nil
	}
	offset, err := j.append(r)
	if err == nil {
		j.index(r.CustomID, offset, j.failureOf(r) == "")
	}
	return err
}

// add appends a result, if the run's request lacks one.
func (j *journal) add(r batchwire.Result) error {
	if !j.lacks(r.CustomID) {
		return nil
	}
	return j.put(r)
}

// get returns the result of a request that has one.
func (j *journal) get(id string) (batchwire.Result, error) {
	k, _ := parseKey(id)
	e, err := j.entryAt(j.offsetOf(k))
	return e.Result, err
}

func (j *journal) offsetOf(k key) int64 {
	if offset, wanted := j.offsets[k]; wanted {
		return offset
	}
	return j.others[k]
}

func (j *journal) entryAt(offset int64) (e entry, err error) {
	j.reader.Reset(io.NewSectionReader(j.file, offset, j.size))
	line, err := j.reader.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &e, lenient)
	}
	return e, err
}
