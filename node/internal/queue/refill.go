package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxReadBackoff caps the delay before a failed store read is retried.
const maxReadBackoff = 30 * time.Second

// maybeRefill schedules a store read for a tenant queue whose window is half empty and that may have more entries on disk.
func (t *target) maybeRefill(l *tenantQueue) {
	runsLow := l.more && l.windowLen() <= t.q.cfg.Window/2
	if !runsLow || l.refilling {
		return
	}
	l.refilling = true
	t.refills = append(t.refills, l)
	t.startReader()
}

// startReader starts the target's reader goroutine if a refill is pending and no reader is running.
func (t *target) startReader() {
	r := t.q.run.Load()
	needsReader := len(t.refills) > 0 && !t.reading
	if r == nil || !needsReader {
		return
	}
	t.reading = true
	t.q.working.Add(1)
	go t.readAll(r)
}

// readAll refills tenant queues from the store until no refill is pending or the queue stops.
func (t *target) readAll(r *run) {
	defer t.q.working.Done()
	failures := 0
	for {
		l, after, limit := t.nextRefill(r)
		if l == nil {
			return
		}
		entries, err := t.q.cfg.Backlog.Lane(r.reads, t.q.cfg.Line, l.name(), after, limit)
		if err == nil {
			failures = 0
			t.refill(l, entries, limit)
			continue
		}
		t.retryRefill(l)
		if r.reads.Err() != nil {
			continue // nextRefill will end the loop
		}
		wait := pace.Backoff(failures, maxReadBackoff, 0)
		failures++
		t.q.counts.metrics.failedReads.Inc()
		t.q.cfg.Logger.Error("reading tenant queue failed", "line", t.q.cfg.Line.String(), "target", t.name,
			"error", err, "retry_in", wait)
		ctxtime.Sleep(r.reads, wait)
	}
}

// nextRefill prepares the store read for the next pending tenant queue. It returns nil when the reader should exit.
func (t *target) nextRefill(r *run) (l *tenantQueue, after job.Order, limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.refills) == 0 || r.reads.Err() != nil {
		t.reading = false
		if t.isIdle() {
			t.shrink()
		}
		return nil, 0, 0
	}
	l = t.refills[0]
	if t.refills = t.refills[1:]; len(t.refills) == 0 {
		t.refills = nil
	}
	l.dirty, l.readInvalid = false, false
	l.removed = map[job.ID]job.Order{}
	return l, l.high, max(t.q.cfg.Window-len(l.window), 1)
}

// retryRefill puts a tenant queue back on the pending list after a failed read.
func (t *target) retryRefill(l *tenantQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l.removed = nil
	t.refills = append(t.refills, l)
}

// refill adds the entries read from the store to the tenant queue's window.
func (t *target) refill(l *tenantQueue, entries []job.Entry, limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l.readInvalid { // discard the result and read again
		entries, l.dirty = nil, true
	}
	for _, e := range entries {
		if e.Order > l.high && l.shouldLoad(e) {
			t.loadEntry(l, e)
		}
		l.high = max(l.high, e.Order)
	}
	l.onDisk = l.onDisk[l.onDisk.find(l.high):]
	if len(entries) < limit && !l.dirty {
		l.more, l.onDisk = false, nil
	}
	l.removed, l.refilling = nil, false
	t.requestPrices(l)
	t.maybeRefill(l)
	t.schedule(time.Now())
	t.prune(l)
}
