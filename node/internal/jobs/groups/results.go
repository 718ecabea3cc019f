package groups

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// settledFor is how long the search that has released the followers also serves their attempts.
const settledFor = time.Second

// resultsHead is the JSON of the results without their jobs.
type resultsHead struct {
	Group     string `json:"group"`
	Total     int    `json:"total"`
	Completed int    `json:"completed"`
	Failed    int    `json:"failed"`
	// Missing counts the members that the follower has seen, and that have since been deleted or lost. They count as
	// failed.
	Missing int `json:"missing,omitzero"`
	// Skipped is that of Count.
	Skipped []string `json:"skipped,omitempty"`
}

// Results returns the body of a follower's request. The caller must call done after the request. Results fails while a
// member is unfinished or cannot be read.
//
// The body passes through a temporary file, so that the target gets its length, and never a part of it.
func (s *Service) Results(ctx context.Context, j *job.Job) (_ *io.SectionReader, done func(), err error) {
	ref := RefOf(j.Request.UserID, j.Request.After)
	v, err := s.settledView(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	members := v.merged()
	c := count(members)
	head := resultsHead{Group: j.Request.After, Completed: c.Completed, Skipped: v.skipped()}
	head.Missing = max(v.Known.Total-c.Total, 0)
	head.Total, head.Failed = c.Total+head.Missing, c.Failed+head.Missing

	lines := &spool{files: s.Files, reports: make(map[string]section, len(members))}
	var body *joined
	if err = s.WriteResults(ctx, ref, members, lines); err == nil {
		body, err = lines.join(head, members)
	}
	if err != nil {
		lines.file.Release()
		return nil, nil, fmt.Errorf("cannot read the results of the group: %w", err)
	}
	return io.NewSectionReader(body, 0, body.size), lines.file.Release, nil
}

// settledView returns a recent search in which all members have ended.
func (s *Service) settledView(ctx context.Context, ref Ref) (View, error) {
	var recent *View
	s.withGroup(ref.Hash, func(g *group) {
		if g.settled != nil && time.Since(g.releasedAt) < settledFor {
			recent = new(*g.settled)
			recent.Known = g.known // a follower may have come since
		}
	})
	if recent != nil {
		return *recent, nil
	}
	q := s.retaining(ref)
	return s.settle(ctx, q, s.search(ctx, q))
}

// WriteResults writes a line for each of some finished members, in any order: its ID, a comma and its job.Report.
func (s *Service) WriteResults(ctx context.Context, ref Ref, members []Member, w io.Writer) error {
	out := bufio.NewWriterSize(w, tempfile.PieceBytes)
	var elsewhere []Member
	for _, m := range members {
		if m.At != (Peer{}) {
			elsewhere = append(elsewhere, m)
		} else if err := s.writeResult(ctx, m.ID, out); err != nil {
			return fmt.Errorf("job %s: %w", m.ID, err)
		}
	}
	if err := out.Flush(); err != nil || len(elsewhere) == 0 {
		return err
	}
	return s.Peers.WriteResults(ctx, ref, elsewhere, w)
}

func (s *Service) writeResult(ctx context.Context, id job.ID, out *bufio.Writer) error {
	now, err := s.Store.Get(ctx, id)
	if err != nil {
		return err
	}
	now, large, err := s.Bodies.Open(ctx, now, math.MaxInt64)
	if err != nil {
		return err
	}
	defer large.Close()
	report := now.Report()
	report.Shown = now.State.Result.Show(nil)
	encoded, err := json.Marshal(&report, jsontext.AllowInvalidUTF8(true)) // a reason may quote a response
	if err != nil {
		return err
	}
	write := func(p []byte) error {
		_, err := out.Write(p)
		return err
	}
	_, _ = out.WriteString(report.JobID + ",") // the writer keeps an error
	if large == nil {
		err = write(encoded)
	} else {
		err = large.Write(encoded, write)
	}
	if err != nil {
		return err // without its end, the line does not count
	}
	return out.WriteByte('\n')
}

const (
	// memoryBytes is the size up to which results stay in memory.
	memoryBytes = 1 << 20
	idDigits    = 2 * len(job.ID{})
)

// spool stores the lines of WriteResults, and notes where each report is. One goroutine may use it.
type spool struct {
	files  *tempfile.Dir
	memory []byte
	file   *tempfile.Body // has the content once it exceeds memoryBytes
	size   int64

	reports map[string]section // by the job's ID; each starts with its comma
	id      []byte             // of the open line
	start   int64              // of the open line
}

// section is a range of a spool.
type section struct{ offset, size int64 }

// Write implements io.Writer.
func (s *spool) Write(p []byte) (int, error) {
	at := s.size
	if err := s.store(p); err != nil {
		return 0, err
	}
	for piece := range bytes.Lines(p) {
		s.id = append(s.id, piece[:min(len(piece), idDigits-len(s.id))]...)
		at += int64(len(piece))
		if piece[len(piece)-1] == '\n' {
			from := s.start + int64(idDigits)
			s.reports[string(s.id)] = section{from, at - 1 - from}
			s.id, s.start = s.id[:0], at
		}
	}
	return len(p), nil
}

func (s *spool) store(p []byte) (err error) {
	if s.file == nil && len(s.memory)+len(p) > memoryBytes {
		if s.file, err = s.files.Store(s.memory); err != nil {
			return err
		}
		s.memory = nil
	}
	s.size += int64(len(p))
	if s.file != nil {
		return s.file.Append(p)
	}
	s.memory = append(s.memory, p...)
	return nil
}

// join returns the JSON of the results, with the reports in the order of members.
func (s *spool) join(head resultsHead, members []Member) (*joined, error) {
	text, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	const end = "]}"
	text = append(text[:len(text)-1], `,"jobs":[`+end...)
	opening := section{s.size, int64(len(text) - len(end))}
	if err := s.store(text); err != nil {
		return nil, err
	}
	body := &joined{content: bytes.NewReader(s.memory)}
	if s.file != nil {
		body.content = s.file.Reader()
	}
	body.add(opening)
	for i, m := range members {
		report, found := s.reports[m.ID.String()]
		if !found {
			return nil, errors.New("the result of job " + m.ID.String() + " has not arrived")
		}
		if i == 0 {
			report = section{report.offset + 1, report.size - 1}
		}
		body.add(report)
	}
	body.add(section{opening.offset + opening.size, int64(len(end))})
	return body, nil
}

// joined is the concatenation of some sections.
type joined struct {
	content  io.ReaderAt
	sections []section
	ends     []int64 // of each section in the concatenation
	size     int64
}

func (j *joined) add(s section) {
	j.size += s.size
	j.sections, j.ends = append(j.sections, s), append(j.ends, j.size)
}

// ReadAt implements io.ReaderAt, for a range within the concatenation.
func (j *joined) ReadAt(p []byte, offset int64) (n int, _ error) {
	for i, _ := slices.BinarySearch(j.ends, offset+1); n < len(p); i++ {
		left := j.ends[i] - offset - int64(n)
		piece := p[n:min(int64(len(p)), int64(n)+left)]
		read, err := j.content.ReadAt(piece, j.sections[i].offset+j.sections[i].size-left)
		if n += read; read < len(piece) {
			return n, err
		}
	}
	return n, nil
}
