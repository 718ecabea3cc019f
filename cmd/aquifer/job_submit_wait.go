package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// pollParallelism is the number of jobs that are read at a time.
	pollParallelism = 8
	// The pause after a round of reads is pollPauseFactor times its duration, within the bounds, so that a long file costs the node
	// little. The upper bound is far below the time for which a node keeps a result.
	pollPauseFactor            = 3
	minPollPause, maxPollPause = 100 * time.Millisecond, 30 * time.Second
	// pollPatience is how long a node may be unreachable, as during a restart.
	pollPatience = time.Minute
)

// pendingJob is a submitted job whose result has not been printed.
type pendingJob struct {
	line int
	id   string
}

// resultPrinter prints the jobs of a file as they finish. It polls, because a stream would replace a job's webhook.
type resultPrinter struct {
	node   *client.Client
	bodies bodyReader
	out    io.Writer

	pending           []pendingJob
	completed, failed int
	nextPoll, reached time.Time // reached is when the node last responded
}

func (w *resultPrinter) add(line int, id string) {
	w.pending, w.reached = append(w.pending, pendingJob{line, id}), time.Now()
}

// pollIfDue prints the jobs that have finished. The submitter calls it between batches, because the first results of a long file
// would expire before its last job is accepted.
func (w *resultPrinter) pollIfDue() error {
	began := time.Now()
	if began.Before(w.nextPoll) {
		return nil
	}
	var unfinished []pendingJob
	for len(w.pending) > 0 {
		n := min(len(w.pending), pollParallelism)
		left, err := w.poll(w.pending[:n])
		if err != nil {
			return err
		}
		unfinished, w.pending = append(unfinished, left...), w.pending[n:]
	}
	w.pending = unfinished
	w.nextPoll = time.Now().Add(min(max(pollPauseFactor*time.Since(began), minPollPause), maxPollPause))
	return nil
}

// poll reads jobs concurrently, prints those that have finished, and returns the others.
func (w *resultPrinter) poll(jobs []pendingJob) (unfinished []pendingJob, _ error) {
	got, errs := make([]client.Job, len(jobs)), make([]error, len(jobs))
	var reading sync.WaitGroup
	for i, p := range jobs {
		reading.Go(func() { got[i], errs[i] = w.node.Get(context.Background(), p.id) })
	}
	reading.Wait()
	for i, p := range jobs {
		done, err := w.print(p, got[i], errs[i])
		if err != nil {
			return nil, err
		}
		if !done {
			unfinished = append(unfinished, p)
		}
	}
	return unfinished, nil
}

// print prints a job if it has finished or is gone, and reports whether it did. readErr is the error of reading the job.
func (w *resultPrinter) print(p pendingJob, j client.Job, readErr error) (done bool, _ error) {
	_, later := temporary(readErr)
	_, responded := errors.AsType[*client.Error](readErr)
	if readErr == nil || responded {
		w.reached = time.Now()
	}
	switch {
	case fault.Is(readErr, fault.NotFound):
		w.failed++
		return true, printJSON(w.out, struct {
			Line  int    `json:"line"`
			JobID string `json:"job_id"`
			Error string `json:"error"`
		}{p.line, p.id, "the node no longer has the job"})
	case later, readErr != nil && !responded && time.Since(w.reached) < pollPatience:
		return false, nil
	case readErr != nil || !j.Status.Ended():
		return false, readErr
	case j.Status == job.Completed:
		w.completed++
	default:
		w.failed++
	}
	w.bodies.completeResult(p.id, j.Result)
	return true, printJSON(w.out, struct {
		Line int `json:"line"`
		client.Job
	}{p.line, j})
}

// wait prints the remaining jobs, and reports the progress on stderr.
func (w *resultPrinter) wait(stderr io.Writer) error {
	reported, last := time.Now(), len(w.pending)
	for {
		if err := w.pollIfDue(); err != nil {
			return err
		}
		left := len(w.pending)
		if left == 0 || left != last && time.Since(reported) >= time.Second {
			reported, last = time.Now(), left
			_, _ = fmt.Fprintf(stderr, "%d completed, %d failed, %d unfinished\n", w.completed, w.failed, left)
		}
		if left == 0 {
			return nil
		}
		<-time.After(time.Until(w.nextPoll))
	}
}
