package batchrun

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	pollInterval = 100 * time.Millisecond
	// linesAhead is how many unfinished lines keep a route busy. Below it, the next batch starts.
	linesAhead = batchwire.MaxOpenLines
	// temporaryLines is the size of a batch on a temporary node. That node's results are copied while the batch runs, and each copy
	// reads all of them.
	temporaryLines = 1000
	// copyShare makes those copies take at most a tenth of the time.
	copyShare = 10
	// cancelTimeout bounds the cancellation of a run's batches when it stops.
	cancelTimeout = 5 * time.Second
	// lastCopyTimeout bounds the copy of their results that follows.
	lastCopyTimeout = time.Minute
)

// sender sends the requests that lack a result.
type sender struct {
	Options
	input   *input
	journal *journal
	state   *state
	client  *Client

	cursor   *cursor // nil after the last request
	running  []*part // oldest first
	lost     bool    // the node has lost a batch since the cursor was at the start
	nextCopy time.Time

	reused  int
	tokens  int64 // of the batches that are no longer running
	meter   meter
	stalled time.Time // since when the node has reported that the first lines wait

	// These are set once the node has lacked space (full_disk.go).
	noSpace                  string // the reason to show until the node accepts a batch
	partBytes                int64
	oneAtATime, notedNoSpace bool
}

// part is a batch of this run.
type part struct {
	batchwire.Batch
	copied    batchwire.Counts // the results that are in the journal
	flowing   bool             // the last copy found new results, so the next need not wait for the counts, which lag
	estimate  float64          // the mean tokens of a line, under Options.MaxTokens
	gone      bool             // from the node
	withdrawn bool             // the run has cancelled it to free space
}

func (p *part) unfinished() int {
	return p.RequestCounts.Total - p.RequestCounts.Completed - p.RequestCounts.Failed
}

func (s *sender) run(ctx context.Context) (err error) {
	if err := s.connect(ctx); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			s.stop(context.WithoutCancel(ctx))
		}
	}()
	for s.cursor = s.input.cursor(); s.journal.pending() > 0 || len(s.running) > 0; {
		if err := s.step(ctx); err != nil {
			return err
		}
	}
	return s.client.removeFiles(ctx)
}

// stop cancels the run's batches, and copies their results so far. A node shows them only to the same API key, and the next run may
// have another. A temporary node adds those of the calls in flight itself.
func (s *sender) stop(ctx context.Context) {
	s.client.onRetry = nil
	cancelCtx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	batches, err := s.client.cancelAll(cancelCtx)
	if err == nil || errors.Is(err, errIncomplete) {
		err = s.checkListed(batches)
	}
	if err != nil {
		if !s.client.Temporary {
			s.Note(fmt.Sprint("the node may still be sending lines, because they could not be cancelled: ", err))
		}
		return
	}
	for _, b := range batches { // the run may have stopped before the response to the creation of one
		if !slices.ContainsFunc(s.running, func(p *part) bool { return p.ID == b.ID }) {
			s.running = append(s.running, &part{Batch: b})
		}
	}
	copyCtx, cancel := context.WithTimeout(ctx, lastCopyTimeout)
	defer cancel()
	for _, p := range s.running {
		if !p.gone {
			err = errors.Join(err, s.copyResults(copyCtx, p))
		}
	}
	if err := errors.Join(err, s.journal.file.Sync()); err != nil && !s.client.Temporary {
		s.Note(fmt.Sprint("some results are only at the node, so continue with the same route and API key: ", err))
	}
}

// checkListed returns errIncomplete if a list lacks a running batch.
func (s *sender) checkListed(batches []batchwire.Batch) error {
	for _, p := range s.running {
		if !p.gone && !slices.ContainsFunc(batches, func(b batchwire.Batch) bool { return b.ID == p.ID }) {
			return fmt.Errorf("%w, and has batch %s", errIncomplete, p.ID)
		}
	}
	return nil
}

// connect takes over from earlier runs. Their batches are not continued, because the input may have changed.
func (s *sender) connect(ctx context.Context) error {
	tag, err := s.state.tag()
	if err != nil {
		return err
	}
	earlier := s.journal.file
	if s.state.startedOver {
		if earlier, err = s.state.scratch(); err != nil {
			return err
		}
		defer earlier.Close()
	}
	if s.client, err = s.Connect(s.input.api, tag, s.journal.file); err == nil {
		s.client.onRetry = s.showOutage
		err = s.client.Drain(ctx, earlier)
	}
	if errors.Is(err, errIncomplete) {
		if !s.state.resumed || s.state.startedOver { // no earlier result is needed
			err = nil
		} else {
			err = fmt.Errorf("%w; it may have results of an earlier run, so run again when it is back, or delete %s to pay for them again",
				err, s.state.path(tagFile))
		}
	}
	if err != nil {
		if !s.state.resumed {
			_ = os.Remove(s.state.path(tagFile))
		}
		return err
	}
	if err := s.journal.load(); err != nil || !s.state.resumed {
		return err
	}
	return s.reuse(true)
}

// step starts a batch or waits, and then updates the running ones.
func (s *sender) step(ctx context.Context) error {
	var err error
	a := s.allowance()
	needsLines := s.cursor != nil && s.unfinished() < linesAhead
	switch {
	case needsLines && a.lines > 0 && (!s.oneAtATime || len(s.running) == 0):
		err = s.startPart(ctx, a)
	case len(s.running) > 0:
		ctxtime.Sleep(ctx, pollInterval)
	case s.lost:
		s.cursor, s.lost = s.input.cursor(), false
	default:
		err = fmt.Errorf("the node has returned no result for %d lines", s.journal.pending())
	}
	if err != nil {
		return err
	}
	for _, p := range s.running {
		if err := s.update(ctx, p); hasStatus(err, http.StatusNotFound) {
			p.gone, s.lost = true, true
		} else if err != nil {
			return err
		}
	}
	if err := s.freeSpace(ctx); err != nil {
		return err
	}
	s.Show(s.progress())
	if err := s.reasonToStop(); err != nil {
		return fmt.Errorf("%w, because %w", ErrStopped, err)
	}
	s.forgetGone()
	return ctx.Err()
}

func (s *sender) forgetGone() {
	for _, p := range s.running {
		if p.gone {
			s.tokens += p.Usage.TotalTokens
		}
	}
	s.running = slices.DeleteFunc(s.running, func(p *part) bool { return p.gone })
}

func (s *sender) unfinished() (lines int) {
	for _, p := range s.running {
		lines += p.unfinished()
	}
	return lines
}

// startPart starts a batch with the next requests, if there are any.
func (s *sender) startPart(ctx context.Context, a *allowance) error {
	file, err := s.state.scratch()
	if err != nil {
		return err
	}
	defer file.Close()
	maxLines := batchwire.MaxLines
	if s.client.Temporary {
		maxLines = temporaryLines
	}
	size, err := s.writePart(file, a, maxLines, s.maxPartBytes())
	if err != nil {
		return err
	}
	if size == 0 { // no line is left, or the next one has to wait for the budget
		if s.cursor != nil {
			ctxtime.Sleep(ctx, pollInterval)
		}
		return nil
	}
	b, err := s.client.create(ctx, io.NewSectionReader(file, 0, size), s.input.endpoint)
	switch {
	case hasStatus(err, http.StatusNotFound):
		s.lost = true
		return nil
	case lacksSpace(err):
		return s.postponePart(ctx, size, err)
	case err != nil:
		return err
	case b.Errors != nil && len(b.Errors.Data) > 0:
		return fmt.Errorf("the node rejected a request: %s", b.Errors.Data[0].Message)
	}
	s.noSpace = ""
	s.running = append(s.running, &part{Batch: b, estimate: a.estimate / float64(max(a.taken, 1))})
	return nil
}

// writePart writes the next requests that lack a result as an input file, and returns its size.
func (s *sender) writePart(file io.Writer, a *allowance, maxLines int, maxBytes int64) (size int64, err error) {
	w := bufio.NewWriter(file)
	for lines := 0; lines < min(maxLines, a.lines); {
		r, err := s.cursor.next()
		if errors.Is(err, io.EOF) {
			s.cursor = nil
			break
		} else if err != nil {
			return 0, err
		}
		if !s.journal.lacks(r.Key) {
			continue
		}
		line, err := json.Marshal(batchwire.Line{CustomID: r.Key, Method: http.MethodPost, URL: s.input.endpoint, Body: r.Body})
		if err != nil {
			return 0, err
		}
		if size > 0 && size+int64(len(line)) >= maxBytes || !a.take(s.input.endpoint, r.Body) {
			s.cursor.unread = &r
			break
		}
		n, _ := w.Write(append(line, '\n')) // Flush returns the error
		size, lines = size+int64(n), lines+1
	}
	return size, w.Flush()
}

// update reads the state of a batch. Once it has ended, its results move to the journal.
func (s *sender) update(ctx context.Context, p *part) error {
	b, err := s.client.get(ctx, p.ID)
	if err != nil {
		return err
	}
	b.RequestCounts.Completed -= b.Aquifer.FailedResponses // the Batch API counts by status
	b.RequestCounts.Failed += b.Aquifer.FailedResponses
	if p.withdrawn { // its cancelled lines have not failed
		b.RequestCounts.Failed = p.RequestCounts.Failed
	}
	p.Batch = b
	fresh := p.flowing || b.RequestCounts.Completed > p.copied.Completed
	switch {
	case !p.withdrawn && (b.Status == batchwire.Cancelling || b.Status == batchwire.Cancelled):
		return fmt.Errorf("%w, because batch %s was cancelled at the node", ErrStopped, b.ID)
	case b.Ended():
		if err := s.copyResults(ctx, p); err != nil {
			return err
		}
		p.gone = true
		return errors.Join(s.client.remove(ctx, "/batches/"+b.ID), s.client.remove(ctx, "/files/"+b.InputFileID))
	case s.client.Temporary && fresh && !time.Now().Before(s.nextCopy):
		start := time.Now()
		err = s.copyResults(ctx, p)
		s.nextCopy = start.Add(copyShare * time.Since(start))
	}
	return err
}

func (s *sender) copyResults(ctx context.Context, p *part) error {
	succeeded, failed := s.journal.succeeded, s.journal.failed
	err := s.client.results(ctx, p.ID, func(line []byte) error {
		r, err := parseResult(line)
		if err != nil {
			return fmt.Errorf("the results of batch %s: %w", p.ID, err)
		}
		if p.wasWithdrawn(r) {
			return nil
		}
		return s.journal.add(r)
	})
	p.copied.Completed += s.journal.succeeded - succeeded
	p.flowing = s.journal.succeeded > succeeded
	p.copied.Failed += s.journal.failed - failed
	if err != nil || !p.Ended() {
		return err
	}
	return s.journal.file.Sync()
}
