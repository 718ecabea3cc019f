package batchrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

const (
	// spaceInterval is the wait before something that has found no space is tried again.
	spaceInterval = time.Second
	// keepLimit is how long a temporary node keeps results for which the output's disk has no space.
	keepLimit = 24 * time.Hour
	// minPartBytes is the size below which a batch is not made smaller.
	minPartBytes = 64 << 10
)

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainFullDisk says what to do if err is that of the output's disk. It returns any other error unchanged.
func (s *sender) explainFullDisk(err error) error {
	if !isDiskFull(err) {
		return err
	}
	advice := "Free some space there, and run the same command again; no answer is paid for twice"
	if s.client != nil && s.client.Temporary && s.journal.pending() > 0 {
		advice = "Free some space there, and run the same command again. Until then, a background process keeps the latest answers for a day"
	}
	return fmt.Errorf("%w, because the disk of %s is full\n%s", ErrStopped, s.Output, advice)
}

// writeJournal appends a line. A temporary node has the only copy of its results, so it waits while the disk is full.
func (c *Client) writeJournal(ctx context.Context, journal io.Writer, line []byte) error {
	for start := time.Now(); ; {
		n, err := journal.Write(line)
		if !c.Temporary || !isDiskFull(err) || time.Since(start) > keepLimit || !ctxtime.Sleep(ctx, spaceInterval) {
			return err
		}
		line = line[n:]
	}
}

// lacksSpace reports whether the node has rejected a file or a batch for lack of space.
func lacksSpace(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && (e.code == batchwire.ReasonDiskFull || e.code == batchwire.ReasonStorage)
}

// postponePart handles a batch of so many bytes for which the node has no space. Its lines are sent again in smaller batches, after
// the running ones have left the node.
func (s *sender) postponePart(ctx context.Context, bytes int64, rejection error) error {
	s.cursor, s.lost, s.oneAtATime = nil, true, true
	if len(s.running) > 0 {
		return nil
	}
	s.partBytes = max(bytes/2, minPartBytes)
	s.noteNoSpace(rejection.Error())
	s.noSpace = batchwire.NoSpace
	ctxtime.Sleep(ctx, spaceInterval)
	return s.client.removeFiles(ctx)
}

// freeSpace cancels the running batches if they wait for space that their own results or later lines take. Once they have ended, the
// results move to the journal, and the other lines are sent again.
func (s *sender) freeSpace(ctx context.Context) error {
	at := slices.IndexFunc(s.running, func(p *part) bool {
		return !p.gone && !p.withdrawn && strings.HasPrefix(p.Aquifer.Waiting, batchwire.NoSpace)
	})
	if at < 0 {
		return nil
	}
	s.noteNoSpace(s.running[at].Aquifer.Waiting)
	if !slices.ContainsFunc(s.running, func(p *part) bool { return p.RequestCounts.Completed > 0 }) && len(s.running) == 1 {
		return nil
	}
	s.cursor, s.lost, s.oneAtATime = nil, true, true
	for _, p := range slices.Backward(s.running) {
		p.withdrawn = true
		err := s.client.do(ctx, call{method: http.MethodPost, path: "/batches/" + p.ID + "/cancel"})
		if err != nil && !hasStatus(err, http.StatusConflict) && !hasStatus(err, http.StatusNotFound) { // it has ended
			return err
		}
	}
	return nil
}

// noteNoSpace says once which disk delays the run.
func (s *sender) noteNoSpace(reason string) {
	if s.notedNoSpace {
		return
	}
	s.notedNoSpace = true
	if s.client.Temporary {
		reason = fmt.Sprintf("TMPDIR (%s) is short of space; free some there, or start again with another TMPDIR", os.TempDir())
	}
	s.Note("the run is delayed: " + reason)
}

// maxPartBytes returns the largest size of the next batch.
func (s *sender) maxPartBytes() int64 { return cmp.Or(s.partBytes, batchwire.MaxFileBytes) }

// wasWithdrawn reports whether a result only says that freeSpace has cancelled its line.
func (p *part) wasWithdrawn(r batchwire.Result) bool {
	return p.withdrawn && r.Error != nil && r.Error.Code == batchwire.CodeCancelled
}
