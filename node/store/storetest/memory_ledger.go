package storetest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ledger is the in-memory ledger of a Disk.
type ledger struct {
	enabled  bool // whether Finish appends entries
	entries  []job.LedgerEntry
	batchLen int // number of entries in the batch that is being flushed
	flushed  map[job.ID]bool
}

// OpenLedger is the Opener for an in-memory store with the ledger enabled.
func OpenLedger(t *testing.T) func() (store.Store, error) {
	d := NewDisk(t)
	d.KeepLedger()
	return d.Open
}

// KeepLedger enables the ledger. Each job that ends from now on gets an entry.
func (d *Disk) KeepLedger() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ledger.enabled, d.ledger.flushed = true, make(map[job.ID]bool)
}

// appendLedgerEntry appends an entry for an ending job if the ledger is enabled.
func (m *memory) appendLedgerEntry(r *record, sequence job.Order) {
	if l := &m.disk.ledger; l.enabled && r.job.InLedger(r.state) {
		l.entries = append(l.entries, job.NewLedgerEntry(r.job, r.state, sequence))
		m.entered.Add(1)
	}
}

// remove deletes a job, its flushed mark and its idempotency key.
func (d *Disk) remove(id job.ID) {
	key := d.jobs[id].key
	delete(d.jobs, id)
	delete(d.ledger.flushed, id)
	if d.keys[key] == id {
		delete(d.keys, key)
	}
}

// removeEnded deletes an ended job. It leaves a tombstone for an adopted job, because the sender may send the job again.
func (d *Disk) removeEnded(r *record) {
	d.remove(r.job.ID)
	if r.job.Moves > 0 {
		d.tombstones[r.job.ID] = tombstone{moves: r.job.Moves, at: time.Now()}
	}
}

func (m *memory) Ledgered() uint64 { return m.entered.Load() }

func (m *memory) LedgerBatch(ctx context.Context, limit int) (list []job.LedgerEntry, err error) {
	err = m.change(ctx, "LedgerBatch", func(d *Disk) (func(), error) {
		n := d.ledger.batchLen
		if n == 0 {
			n = min(limit, len(d.ledger.entries))
		}
		list = slices.Clone(d.ledger.entries[:n])
		return func() { d.ledger.batchLen = n }, nil
	})
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list, nil
}

func (m *memory) LedgerFlushed(ctx context.Context, last job.Order) error {
	return m.change(ctx, "LedgerFlushed", func(d *Disk) (func(), error) {
		l := &d.ledger
		if l.batchLen == 0 || l.entries[l.batchLen-1].Sequence != last {
			return nil, store.ErrStale
		}
		return func() {
			for _, e := range l.entries[:l.batchLen] {
				if d.jobs[e.ID] != nil {
					l.flushed[e.ID] = true
				}
			}
			l.entries, l.batchLen = slices.Clone(l.entries[l.batchLen:]), 0
		}, nil
	})
}

func (m *memory) ClearFlushed(ctx context.Context) (n int, err error) {
	err = m.change(ctx, "ClearFlushed", func(d *Disk) (func(), error) {
		return func() {
			for id := range d.ledger.flushed {
				if r := d.jobs[id]; r.webhook.State != job.WebhookPending {
					n++
					d.removeEnded(r)
				}
			}
		}, nil
	})
	return n, err
}
