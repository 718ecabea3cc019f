package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// restartPatience is how long Map goes on without progress, once the node has responded.
const restartPatience = 5 * time.Minute

// MapOptions are the options of Map.
type MapOptions struct {
	// Unordered yields each job as soon as it has finished, and not in the order of the input.
	Unordered bool
	// MaxUnfinished limits the jobs that were read from the input and have not finished. 0 means 1,000.
	MaxUnfinished int
	// Progress, unless it is nil, is called after each request, in the goroutine of the loop.
	Progress func(MapProgress)
}

// MapProgress is the state of a Map. Finished includes Failed, and the jobs that wait for their turn to be yielded.
type MapProgress struct {
	Submitted, Finished, Failed int
	// Retrying is the rejection or the failure that Map is waiting out, or nil.
	Retrying error
}

// MapError means that a job of a Map is invalid, has the idempotency key of another request, or is unknown to the node.
type MapError struct {
	Position int // in the input, from 0
	Err      error
}

func (e *MapError) Error() string {
	return fmt.Sprintf("the job at position %d: %v", e.Position, e.Err)
}
func (e *MapError) Unwrap() error { return e.Err }

// Map runs jobs, and yields them in their order once they have finished. It reads jobs lazily, waits out a 429 and a
// restart, and yields a failed job like any other. Results that arrive before their turn may go to a temporary file.
//
// An error ends the sequence. A *MapError comes after the results before its position. Leaving the loop cancels nothing,
// and a second run with the same idempotency keys repeats no call.
func (c *Client) Map(ctx context.Context, jobs iter.Seq[Submission], o MapOptions) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		if o.MaxUnfinished < 0 {
			yield(Job{}, fmt.Errorf("MaxUnfinished must be at least 0, got %d", o.MaxUnfinished))
			return
		}
		next, stop := iter.Pull(jobs)
		defer stop()
		m := mapper{
			client: c, MapOptions: o, next: next, yield: yield, end: math.MaxInt, patience: DefaultReconnectTimeout,
			positions: make(map[string][]int), spool: spool{memory: make(map[int]Job)}, batchJobs: job.MaxBatchJobs,
		}
		m.MaxUnfinished = cmp.Or(o.MaxUnfinished, job.MaxBatchJobs)
		defer m.spool.close()
		if err := m.run(ctx); err != nil && !errors.Is(err, errLeft) {
			yield(Job{}, err)
		}
	}
}

// errLeft means that the caller has left the loop.
var errLeft = errors.New("left")

// mapper is the state of one Map. The iterating goroutine owns it.
type mapper struct {
	MapOptions
	client *Client
	next   func() (Submission, bool)
	yield  func(Job, error) bool

	read int   // the number of jobs read from the input
	end  int   // the position at which the input has ended, or that of err
	err  error // the *MapError with the lowest position

	unsent    []unsentJob
	batchJobs int
	sendAt    time.Time

	ids       []string         // of the unfinished jobs, in the order in which they are requested
	positions map[string][]int // of each of ids; an idempotency key may be repeated
	gone      map[string]Job   // those of ids that the node has deleted
	spool     spool
	turn      int

	state               MapProgress
	rejection, failure  error // of the last submission and of the last wait
	submitting, waiting outage
	patience            time.Duration
}

func (m *mapper) run(ctx context.Context) error {
	for len(m.ids) > 0 || len(m.unsent) > 0 || m.read < m.end {
		var err error
		if len(m.unsent) == 0 {
			err = m.readInput(ctx)
		}
		if err == nil && len(m.unsent) > 0 && (len(m.ids) == 0 || !time.Now().Before(m.sendAt)) {
			err = m.submit(ctx)
			m.report()
		}
		if err == nil && len(m.ids) > 0 {
			err = m.collect(ctx)
		}
		if errors.Is(err, errLeft) {
			return err
		}
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
	}
	return m.err
}

func (m *mapper) room() int {
	return m.MaxUnfinished - (m.state.Submitted - m.state.Finished) - len(m.unsent)
}

// fail records an error. No later job is submitted.
func (m *mapper) fail(position int, err error) {
	if position >= m.end {
		return
	}
	m.end = position
	m.err = &MapError{position, err}
	m.unsent = slices.DeleteFunc(m.unsent, func(j unsentJob) bool { return j.position >= position })
	if !m.Unordered {
		maps.DeleteFunc(m.positions, func(_ string, at []int) bool { return at[0] >= position })
		m.ids = slices.DeleteFunc(m.ids, func(id string) bool { return m.positions[id] == nil })
	}
}

// timeout returns how long the next request may wait for a result.
func (m *mapper) timeout() time.Duration {
	timeout := longWait
	if len(m.ids) > job.MaxBatchJobs {
		timeout = shortWait
	}
	switch {
	case len(m.unsent) > 0:
		return max(min(timeout, time.Until(m.sendAt)), 0)
	case m.read < m.end && m.room() > 0:
		return 0
	}
	return timeout
}

// collect waits for some jobs, and yields those whose turn it is.
func (m *mapper) collect(ctx context.Context) error {
	timeout := m.timeout()
	n := min(len(m.ids), job.MaxBatchJobs)
	asked := m.ids[:n]
	page := m.client.readPage(ctx, asked, timeout)
	m.addGone(&page, asked)
	m.ids = slices.Concat(m.ids[n:], asked)
	finished, err := m.settle(asked, page)
	if err != nil {
		return err
	}
	if len(finished) > 0 || m.failure == nil {
		m.waiting = outage{}
	}
	m.report()
	for _, f := range finished {
		if err := m.deliver(f.position, page.jobs[f.id]); err != nil {
			return err
		}
	}
	pause := min(page.pause, timeout)
	if m.failure != nil {
		delay, ok := m.waiting.delay(m.patience)
		if !ok {
			return m.failure
		}
		if page.failed {
			pause = delay
		}
	}
	ctxtime.Sleep(ctx, pause)
	return nil
}

type finishedJob struct {
	position int
	id       string
}

// settle removes the jobs whose wait a page has ended, and returns those that have finished.
func (m *mapper) settle(asked []string, page waitPage) (finished []finishedJob, _ error) {
	m.failure = nil
	for _, id := range asked {
		at := m.positions[id]
		switch j, ok := page.jobs[id]; {
		case ok:
			for _, position := range at {
				finished = append(finished, finishedJob{position, id})
			}
			if m.state.Finished += len(at); j.Status == job.Failed {
				m.state.Failed += len(at)
			}
		case page.errs[id] == nil || at == nil:
			continue
		case isTransient(page.errs[id]):
			m.failure = page.errs[id]
			continue
		case page.failed:
			return nil, page.errs[id]
		default:
			m.fail(at[0], page.errs[id])
		}
		delete(m.positions, id)
	}
	m.ids = slices.DeleteFunc(m.ids, func(id string) bool { return m.positions[id] == nil })
	return finished, nil
}

func (m *mapper) deliver(position int, j Job) (err error) {
	due := m.Unordered || position == m.turn
	if !due {
		err = m.spool.put(position, j)
	}
	for due && err == nil && (m.Unordered || m.turn < m.end) {
		if !m.yield(j, nil) {
			return errLeft
		}
		m.turn++
		j, due, err = m.spool.pop(m.turn)
	}
	if err != nil {
		return fmt.Errorf("keep a result until its turn: %w", err)
	}
	return nil
}

func (m *mapper) report() {
	if m.Progress != nil {
		m.state.Retrying = cmp.Or(m.failure, m.rejection)
		m.Progress(m.state)
	}
}
