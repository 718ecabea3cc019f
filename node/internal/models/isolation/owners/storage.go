package owners

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// saveInterval bounds what a crash loses of the records that no job's last write has taken: those of a WebSocket or a long stream.
	saveInterval   = 5 * time.Second
	expiryInterval = 6 * time.Hour
)

// Wrap returns a store whose Finish also writes the records of its job.
func (t *Table) Wrap(s store.Store) store.Store { return finisher{s, t} }

type finisher struct {
	store.Store
	table *Table
}

// Finish implements store.Transitions.
func (s finisher) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	records := s.table.take(f.Job)
	f.Pairs = records.encode()
	entry, err := s.Store.Finish(ctx, f)
	if err == nil && records != nil {
		s.table.markSaved(records)
	}
	return entry, err
}

// take returns the unsaved records of a job, or nil.
func (t *Table) take(j *job.Job) Records {
	if j.Request.Route == "" {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ofJob[j.ID] == nil {
		return nil
	}
	records := Records{}
	for _, k := range t.ofJob[j.ID] {
		if r, ok := t.unsaved[k]; ok {
			records[k] = r
		}
	}
	delete(t.ofJob, j.ID)
	return records
}

func (t *Table) markSaved(records Records) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, r := range records {
		if t.unsaved[k].At <= r.At {
			delete(t.unsaved, k)
		}
	}
}

func (t *Table) write(ctx context.Context, records Records) error {
	if len(records) == 0 || t.store == nil {
		return nil
	}
	err := t.store.WritePairs(ctx, records.encode())
	if err == nil {
		t.markSaved(records)
	}
	return err
}

// Save writes the unsaved records. After an error, as on a full disk, they stay in memory for the next Save.
func (t *Table) Save(ctx context.Context) error {
	t.mu.Lock()
	records := maps.Clone(t.unsaved)
	clear(t.ofJob)
	t.mu.Unlock()
	return t.write(ctx, records)
}

// Run saves records and deletes the expired ones until ctx ends.
func (t *Table) Run(ctx context.Context, logger *slog.Logger) {
	failed := ratelog.NewAlarm(logger, "owners of objects not saved")
	var expiredAt time.Time
	for ctxtime.Sleep(ctx, saveInterval) {
		err := t.Save(ctx)
		if err == nil && time.Since(expiredAt) >= expiryInterval {
			expiredAt = time.Now()
			err = t.expire(ctx, expiredAt)
		}
		if err != nil && ctx.Err() == nil {
			failed.Raise(ctx, err)
		}
	}
}

func (t *Table) expire(ctx context.Context, now time.Time) error {
	t.mu.Lock()
	maps.DeleteFunc(t.unsaved, func(_ Key, r Record) bool { return r.expired(now) })
	t.mu.Unlock()
	for from := firstKey(); from != nil; {
		records, next, err := t.read(ctx, from, pageSize)
		var deletions []store.Pair
		for k, r := range records {
			if r.expired(now) {
				deletions = append(deletions, store.Pair{Key: k.stored()})
			}
		}
		if err == nil && deletions != nil {
			err = t.store.WritePairs(ctx, deletions)
		}
		if err != nil {
			return err
		}
		from = next
	}
	return nil
}
