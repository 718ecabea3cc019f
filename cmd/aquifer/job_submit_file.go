package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// batchBytes is the size of the lines at which a batch is sent. It is half of a node's default body limit.
const batchBytes = 512 << 10

// maxBatchDelay is how long a line waits for others, if the input is slow or pauses.
const maxBatchDelay = 250 * time.Millisecond

// fileJob is a job and its number in the file, from 1. See jobFile.unit.
type fileJob struct {
	line int
	client.Submission
}

// fileSubmitter submits a file of jobs in batches, and keeps the totals for the progress lines.
type fileSubmitter struct {
	*submitCommand
	*process
	node *client.Client
	file jobFile

	overrides fileOverrides
	results   *resultPrinter // nil without --wait
	gaps      orderGaps

	accepted, duplicates, rejected int
	nextLine                       int // every earlier line has its final result
	reported                       time.Time
	lastWarnings                   string // a mistake in every job is printed once
	explainedBacklog               bool
}

// submitFile submits the jobs in --file.
func (c *submitCommand) submitFile(p *process, node *client.Client) error {
	overrides, err := c.fileOverrides()
	if err != nil {
		return err
	}
	in, err := p.open(string(c.File))
	if err != nil {
		return fail(exitUsage, "--file: %w", err)
	}
	defer in.Close()
	f := &fileSubmitter{submitCommand: c, process: p, node: node, nextLine: max(c.FromLine, 1), reported: time.Now()}
	f.overrides = overrides
	if c.Wait {
		f.results = newResultPrinter(node, p)
		defer f.results.close()
	}
	if f.file, err = openJobFile(bufio.NewReader(in)); err != nil {
		return fail(exitUsage, "--file %s: %w", c.File, err)
	}
	if err := f.submitLines(); err != nil {
		f.progress(fmt.Sprintf("stopped; continue with --from-line %d", f.nextLine))
		return err
	}
	f.progress("done")
	if c.Wait {
		err = f.results.wait(p.stderr)
	}
	switch {
	case err != nil:
		return c.explain(err)
	case f.rejected > 0:
		return &exitError{code: exitUsage} // each rejection has been printed
	case c.Wait && f.results.failed > 0:
		return &exitError{code: exitJobFailed}
	}
	return nil
}

func (f *fileSubmitter) submitLines() error {
	var batch []fileJob
	var size int
	var sendAt time.Time
	flush := func(nextLine int) error {
		if err := f.submitAll(batch); err != nil {
			return err
		}
		batch, size, f.nextLine = nil, 0, nextLine
		return nil
	}
	for line := 1; ; line++ {
		var text []byte
		var err, flushErr error
		read := func() { text, err = f.file.next() }
		if len(batch) == 0 {
			read()
		} else {
			ctxtime.Meanwhile(context.Background(), time.Until(sendAt), read, func(context.Context) { flushErr = flush(line) })
		}
		if len(batch) == 0 {
			sendAt = time.Now().Add(maxBatchDelay)
		}
		switch {
		case flushErr != nil:
			return flushErr
		case err != nil && !errors.Is(err, io.EOF):
			return fail(exitUsage, "--file: %s %d: %w", f.file.unit, line, err)
		case line >= f.FromLine && len(bytes.TrimSpace(text)) > 0:
			batch, size = f.appendJob(batch, line, text), size+len(text)
		}
		end := err != nil
		if end || len(batch) >= job.MaxBatchJobs || size >= batchBytes {
			if err := flush(line + 1); err != nil || end {
				return err
			}
		}
		if size == 0 && time.Since(f.reported) >= time.Second {
			f.progress(fmt.Sprintf("next is %s %d", f.file.unit, f.nextLine))
		}
	}
}

// appendJob adds the job on a line to the batch, or reports why the line is invalid.
func (f *fileSubmitter) appendJob(batch []fileJob, line int, text []byte) []fileJob {
	if !utf8.Valid(text) {
		name := string(f.File)
		if name == "-" {
			name = "the input"
		}
		f.reject(line, fmt.Errorf("the job has bytes that are not UTF-8; save %s as UTF-8", name))
		f.gaps.addText(line, text, f.overrides)
		return batch
	}
	r, err := readRequest(bytes.NewReader(f.overrides.withUser(text)))
	if err != nil {
		f.reject(line, err)
		f.gaps.addText(line, text, f.overrides)
		return batch
	}
	s := submissionOf(r)
	f.overrides.apply(&s)
	s.StreamResponse = s.StreamResponse || f.Wait // see bodyReader
	if f.Sync {
		s.WithDurability = "sync"
	}
	if warnings := strings.Join(warningsAbout(s), "; "); warnings != "" && warnings != f.lastWarnings {
		f.lastWarnings = warnings
		_, _ = fmt.Fprintf(f.stderr, "warning: %s %d: %s\n", f.file.unit, line, warnings)
	}
	return append(batch, fileJob{line, s})
}

// submitAll submits a batch until each job is accepted or rejected for good.
func (f *fileSubmitter) submitAll(batch []fileJob) error {
	var down outage
	for batch = f.withoutSuccessors(batch); len(batch) > 0; batch = f.withoutSuccessors(batch) {
		if f.Wait && f.results.err() != nil {
			return f.explain(f.results.err())
		}
		results, err := f.send(batch)
		if fault.Is(err, fault.TooLarge) {
			return f.submitHalves(batch)
		}
		if err != nil {
			return f.explain(err)
		}
		var again []fileJob
		var soonest *fault.Error
		for i, r := range results {
			if rejection, ok := temporary(r.Err); ok {
				again = append(again, batch[i])
				f.explainBacklog(batch[i], rejection)
				if soonest == nil || rejection.RetryAfter < soonest.RetryAfter {
					soonest = rejection
				}
			} else if err := f.record(batch[i], r); err != nil {
				return err
			}
		}
		if len(again) < len(batch) {
			down = outage{}
		}
		batch = again
		if soonest != nil {
			f.nextLine = batch[0].line
			down.record(soonest)
			if down.tooLong() {
				return f.explain(soonest)
			}
			f.progress(fmt.Sprintf("next is %s %d; waiting %s: %s", f.file.unit, f.nextLine, retryWait(soonest), printable(soonest.Detail)))
			<-time.After(retryWait(soonest))
		}
	}
	return nil
}

// explainBacklog names the settings that apply when a target's backlog first rejects a job.
func (f *fileSubmitter) explainBacklog(j fileJob, rejection *fault.Error) {
	l := rejection.Limit
	if f.explainedBacklog || l == nil || l.Reason != fault.UpstreamQueue && l.Reason != fault.QueueFairShare {
		return
	}
	f.explainedBacklog = true
	host := "HOST" // a job for a pool names none
	if u, err := url.Parse(j.URL); err == nil && u.Host != "" {
		host = u.Host
	}
	fmt.Fprintf(f.stderr, "The target's backlog is full, so further jobs are accepted only as fast as it is served: by default 2 a second, one at a time.\n"+
		"%s\nTo queue more jobs at once, raise the node's AQUIFER_MAX_PENDING_PER_UPSTREAM.\n", paceAdvice(host))
}

// submitHalves submits a batch that exceeds the node's body limit. The second half waits for the retries of the first, so that no job
// overtakes one that it must wait for.
func (f *fileSubmitter) submitHalves(batch []fileJob) error {
	if err := f.submitAll(batch[:len(batch)/2]); err != nil {
		return err
	}
	return f.submitAll(batch[len(batch)/2:])
}

// send submits a batch once. It reports a temporary rejection of the whole batch as the result of each job, and does the same for a
// single job that is too large.
func (f *fileSubmitter) send(batch []fileJob) ([]client.BatchResult, error) {
	jobs := make([]client.Submission, len(batch))
	for i, j := range batch {
		jobs[i] = j.Submission
	}
	results, err := f.node.SubmitBatch(context.Background(), jobs)
	_, later := temporary(err)
	oversizedJob := len(batch) == 1 && fault.Is(err, fault.TooLarge)
	if later || oversizedJob {
		results = make([]client.BatchResult, len(batch))
		for i := range results {
			results[i].Err = err
		}
		return results, nil
	}
	return results, err
}

// record counts and prints the final result of a job.
func (f *fileSubmitter) record(j fileJob, r client.BatchResult) error {
	line := j.line
	switch {
	case (j.OrderKey != "" || j.Group != "") && fault.Is(r.Err, fault.Internal):
		return f.explain(r.Err) // the job is valid, so the later ones must not overtake it
	case r.Err != nil:
		f.reject(line, r.Err)
		f.gaps.add(line, j.Submission)
		return nil //nolint:nilerr // a rejected job does not stop the other jobs
	case r.Receipt.PayloadMismatch:
		f.reject(line, fmt.Errorf("the key belongs to job %s, which has a different request", r.Receipt.JobID))
		f.gaps.add(line, j.Submission)
		return nil
	case r.Receipt.Duplicate:
		f.duplicates++
	default:
		f.accepted++
	}
	if f.Wait && r.Receipt.JobGone {
		return f.results.printGone(line, r.Receipt)
	}
	if f.Wait {
		f.results.add(line, r.Receipt.JobID)
		return nil
	}
	if f.JSON {
		return printJSON(f.stdout, struct {
			Line int `json:"line"`
			client.Receipt
		}{line, r.Receipt})
	}
	_, err := fmt.Fprintf(f.stdout, "%d\t%s\n", line, r.Receipt.JobID)
	return err
}

func (f *fileSubmitter) reject(line int, err error) {
	f.rejected++
	why := err.Error()
	if rejection, ok := errors.AsType[*fault.Error](err); ok {
		why = rejection.Detail
	}
	_, _ = fmt.Fprintf(f.stderr, "%s %d: %s\n", f.file.unit, line, printable(why))
}

func (f *fileSubmitter) progress(state string) {
	f.reported = time.Now()
	_, _ = fmt.Fprintf(f.stderr, "%d accepted, %d already known, %d rejected; %s\n", f.accepted, f.duplicates, f.rejected, state)
}
