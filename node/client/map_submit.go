package client

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// mapBatchBytes is half of a node's default limit on a body.
	mapBatchBytes = 512 << 10
	// maxReadTime is how long a slow input is read before its jobs are submitted.
	maxReadTime = 50 * time.Millisecond
)

// unsentJob is a job of a Map that the node has not accepted yet.
type unsentJob struct {
	position   int
	text       jsontext.Value
	durability string
}

// readInput reads the next batch.
func (m *mapper) readInput(ctx context.Context) error {
	deadline := time.Now().Add(maxReadTime)
	size := 0
	for range min(m.room(), job.MaxBatchJobs) {
		if m.read >= m.end || size >= mapBatchBytes || size > 0 && time.Now().After(deadline) {
			return nil
		}
		s, ok, err := m.awaitInput(ctx, deadline)
		switch {
		case err != nil, m.read >= m.end: // a submission has failed meanwhile
			return err
		case !ok:
			m.end = m.read
			return nil
		}
		text, err := json.Marshal(newSubmissionBody(s))
		if err != nil {
			m.fail(m.read, err)
			return nil
		}
		m.unsent = append(m.unsent, unsentJob{m.read, text, s.WithDurability})
		m.read++
		size += len(text)
	}
	return nil
}

// awaitInput returns the input's next job. If the input pauses beyond the deadline, another goroutine submits the jobs
// that were read. The input itself never runs beside the caller's loop, with which it may share variables.
func (m *mapper) awaitInput(ctx context.Context, deadline time.Time) (s Submission, ok bool, err error) {
	ctxtime.Meanwhile(ctx, time.Until(deadline), func() { s, ok = m.next() }, func(paused context.Context) {
		for err == nil && len(m.unsent) > 0 && ctxtime.Sleep(paused, time.Until(m.sendAt)) {
			err = m.submit(ctx)
		}
	})
	return s, ok, err
}

// submit sends one batch. The jobs that are rejected for now stay first in m.unsent.
func (m *mapper) submit(ctx context.Context) error {
	ctxtime.Sleep(ctx, time.Until(m.sendAt))
	batch := slices.Clone(m.unsent[:min(len(m.unsent), m.batchJobs)])
	texts := make([]jsontext.Value, len(batch))
	durability := ""
	for i, j := range batch {
		texts[i] = j.text
		durability = higherDurability(durability, j.durability)
	}
	results, err := submitBatch(ctx, m.client, texts, durability, true)
	switch tooLarge := fault.Is(err, fault.TooLarge); {
	case tooLarge && len(batch) > 1:
		m.batchJobs = len(batch) / 2
		return nil
	case tooLarge:
		results = []BatchResult{{Err: err}}
	case err != nil:
		return m.postpone([]error{err})
	}
	m.patience = restartPatience
	var again []unsentJob
	var rejections []error
	for i, r := range results {
		if r.Err != nil && isTransient(r.Err) {
			again = append(again, batch[i])
			rejections = append(rejections, r.Err)
		}
	}
	if m.unsent = append(again, m.unsent[len(batch):]...); len(m.unsent) == 0 {
		m.batchJobs = job.MaxBatchJobs
	}
	if len(rejections) < len(batch) {
		m.submitting = outage{}
	}
	for i, r := range results {
		if r.Receipt.JobGone {
			m.recordGone(batch[i], r.Receipt)
		}
		m.record(batch[i].position, r)
	}
	return m.postpone(rejections)
}

func (m *mapper) record(position int, r BatchResult) {
	switch id := r.Receipt.JobID; {
	case r.Err != nil && isTransient(r.Err):
	case r.Err != nil:
		m.fail(position, r.Err)
	case r.Receipt.PayloadMismatch:
		m.fail(position, fmt.Errorf("payload_mismatch: its idempotency key belongs to job %s, another request", id))
	case position < m.end || m.Unordered:
		if m.positions[id] == nil {
			m.ids = append(m.ids, id)
		}
		m.positions[id] = append(m.positions[id], position)
		m.state.Submitted++
	}
}

// postpone schedules the next submission, or returns the error that ends the Map. A 429 is waited out for as long as it
// lasts.
func (m *mapper) postpone(errs []error) error {
	m.rejection = nil
	if len(errs) == 0 {
		return nil
	}
	m.rejection = errs[0]
	if at := slices.IndexFunc(errs, func(err error) bool { return fault.Is(err, fault.Overloaded) }); at >= 0 {
		m.rejection = errs[at]
		m.submitting = outage{}
	}
	delay, ok := m.submitting.delay(m.patience)
	if !ok || !isTransient(m.rejection) {
		return m.rejection
	}
	if e, ok := errors.AsType[*Error](m.rejection); ok {
		delay = max(delay, e.Fault.RetryAfter)
	}
	m.sendAt = time.Now().Add(delay)
	return nil
}
