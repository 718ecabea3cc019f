package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// resultPrinter prints the jobs of a file as they finish, also while the rest is submitted.
type resultPrinter struct {
	node   *client.Client
	bodies bodyReader
	out    io.Writer

	ctx     context.Context // its cause is the first error
	stop    context.CancelCauseFunc
	pending sync.WaitGroup

	mu                            sync.Mutex // also guards out
	unfinished, completed, failed int
}

func newResultPrinter(node *client.Client, p *process) *resultPrinter {
	ctx, stop := context.WithCancelCause(context.Background())
	return &resultPrinter{node: node, bodies: bodyReader{node, p.stderr}, out: p.stdout, ctx: ctx, stop: stop}
}

func (w *resultPrinter) add(line int, id string) {
	w.mu.Lock()
	w.unfinished++
	w.mu.Unlock()
	w.pending.Add(1)
	w.follow(line, id)
}

func (w *resultPrinter) follow(line int, id string) {
	w.node.WaitFunc(w.ctx, id, func(j client.Job, err error) {
		if _, later := temporary(err); later { // the node responds, and the job's own may return
			w.follow(line, id)
			return
		}
		defer w.pending.Done()
		if err := w.print(line, id, j, err); err != nil {
			w.stop(err)
		}
	})
}

// print prints a job that has finished or is gone. waitErr is the error of waiting for it.
func (w *resultPrinter) print(line int, id string, j client.Job, waitErr error) error {
	if waitErr != nil && !fault.Is(waitErr, fault.NotFound) {
		return waitErr
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unfinished--
	if j.Status == job.Completed {
		w.completed++
	} else {
		w.failed++
	}
	if waitErr != nil {
		return printJSON(w.out, struct {
			Line  int    `json:"line"`
			JobID string `json:"job_id"`
			Error string `json:"error"`
		}{line, id, "the node no longer has the job"})
	}
	w.bodies.completeResult(id, j.Result)
	return printJSON(w.out, struct {
		Line int `json:"line"`
		client.Job
	}{line, j})
}

// printGone prints a duplicate whose job has run, and was deleted for room.
func (w *resultPrinter) printGone(line int, r client.Receipt) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Status == job.Completed {
		w.completed++
	} else {
		w.failed++
	}
	return printJSON(w.out, struct {
		Line int `json:"line"`
		client.Receipt
	}{line, r})
}

// err returns the error that has ended the waits, or nil.
func (w *resultPrinter) err() error { return context.Cause(w.ctx) }

// close ends the waits, so that nothing more is printed.
func (w *resultPrinter) close() {
	w.stop(nil)
	w.pending.Wait()
}

// wait returns when the remaining jobs are printed, and reports the progress on stderr.
func (w *resultPrinter) wait(stderr io.Writer) error {
	done := make(chan struct{})
	go func() {
		w.pending.Wait()
		close(done)
	}()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for last, ended := -1, false; !ended; {
		select {
		case <-done:
			ended = true
		case <-ticker.C:
		}
		if err := w.err(); err != nil {
			return err
		}
		w.mu.Lock()
		if w.unfinished != last {
			last = w.unfinished
			_, _ = fmt.Fprintf(stderr, "%d completed, %d failed, %d unfinished\n", w.completed, w.failed, last)
		}
		w.mu.Unlock()
	}
	return nil
}
