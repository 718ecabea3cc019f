package usage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// saveInterval bounds the usage that a crash loses.
	saveInterval = 2 * time.Second
	// maxUnsavedHistory is the number of rows of past days from which the node saves them before it reads more.
	maxUnsavedHistory = 10_000
)

// The store has three kinds of record, all in CBOR. Every later release must read them.
//
//	uv/DAY                  the day's vector
//	ur/DAY/WRITER/CREATED   a row, with its ID in hexadecimal
//	ud/HASH                 the time at which a user was deleted
const vectorPrefix = "uv/"

func vectorKey(day Day) []byte { return []byte(vectorPrefix + day.String()) }

func rowPrefix(day Day) string { return "ur/" + day.String() + "/" }

func rowKey(day Day, id rowID) []byte {
	return fmt.Appendf(nil, "%s%x/%x", rowPrefix(day), id.Writer, id.Created)
}

// read returns all records with a prefix.
func (l *Ledger) read(ctx context.Context, prefix string) ([]store.Pair, error) {
	return l.store.ReadPairs(ctx, []byte(prefix), []byte(prefix+"\xff"), math.MaxInt)
}

// load fills a new ledger.
func (l *Ledger) load(ctx context.Context, today Day) error {
	records, err := l.read(ctx, vectorPrefix)
	if err != nil {
		return err
	}
	for _, record := range records {
		day, err := ParseDay(strings.TrimPrefix(string(record.Key), vectorPrefix))
		versions := vector{}
		if err = errors.Join(err, cbor.Unmarshal(record.Value, &versions)); err != nil {
			l.corrupt.Raise(ctx, err, "key", string(record.Key))
		} else if day < today {
			l.days[day] = newTable(versions)
			continue
		}
		if err := l.loadRows(ctx, day); err != nil {
			return err
		}
	}
	return nil
}

// loadRows reads a whole day into memory, and derives its vector from the rows.
func (l *Ledger) loadRows(ctx context.Context, day Day) error {
	rows, err := l.readRows(ctx, day)
	t := l.tableOf(day)
	for _, r := range rows {
		t.put(r)
		t.versions[r.ID.Writer] = max(t.versions[r.ID.Writer], r.Version)
	}
	return err
}

// readRows returns the stored rows of a day. It logs and skips those that are unreadable.
func (l *Ledger) readRows(ctx context.Context, day Day) ([]*row, error) {
	records, err := l.read(ctx, rowPrefix(day))
	rows := make([]*row, 0, len(records))
	for _, record := range records {
		r := new(row)
		if err := cbor.Unmarshal(record.Value, r); err != nil {
			l.corrupt.Raise(ctx, err, "key", string(record.Key))
			continue
		}
		rows = append(rows, r)
	}
	return rows, err
}

// Run saves the ledger regularly until ctx ends. After an error, as on a full disk, the next save includes the same rows.
func (l *Ledger) Run(ctx context.Context) error {
	for ctxtime.Sleep(ctx, saveInterval) {
		if _, err := l.applyMarks(ctx, nil); err != nil && ctx.Err() == nil {
			l.failed.Raise(ctx, err)
		}
		l.SaveBy(ctx, time.Now().Add(saveInterval))
	}
	return nil
}

// SaveBy is Save with a deadline. It logs an error.
func (l *Ledger) SaveBy(ctx context.Context, deadline time.Time) {
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if err := l.Save(limited, time.Now()); err != nil && ctx.Err() == nil {
		l.failed.Raise(ctx, err)
	}
}

// Save writes the changed rows, frees the memory of past days, and deletes the days that have expired.
func (l *Ledger) Save(ctx context.Context, now time.Time) error {
	if !l.saving.TryAcquire(1) { // Acquire fails after the deadline, even if there is nothing to wait for or to write
		if err := l.saving.Acquire(ctx, 1); err != nil {
			return err
		}
	}
	defer l.saving.Release(1)
	changed, expired := l.sweep(now)
	for _, c := range changed {
		if err := l.write(ctx, c); err != nil {
			return err
		}
	}
	for _, day := range expired {
		if err := l.expire(ctx, day); errors.Is(err, context.DeadlineExceeded) {
			break // the next call continues; many days expire at once if Days is lowered
		} else if err != nil {
			return err
		}
	}
	return nil
}

// makeRoom bounds the memory of a node that reads a long history from its peers or from Valkey. After an error, as on a full disk, the
// caller must read only today's rows.
func (l *Ledger) makeRoom(ctx context.Context, now time.Time) error {
	unsaved := 0
	l.mu.Lock()
	for day, t := range l.days {
		if day < DayOf(now) {
			unsaved += len(t.unsaved)
		}
	}
	l.mu.Unlock()
	if unsaved < maxUnsavedHistory {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*saveInterval) // for a stalled disk
	defer cancel()
	return l.Save(ctx, now)
}

// unsavedDay is a copy of what the store lacks of one day.
type unsavedDay struct {
	day      Day
	versions vector
	rows     []row
}

// sweep returns the work of Save, and drops the rows of past days that are saved.
func (l *Ledger) sweep(now time.Time) (changed []unsavedDay, expired []Day) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for day, t := range l.days {
		switch {
		case day < l.firstKept(now):
			expired = append(expired, day)
		case l.store == nil:
		case len(t.unsaved) > 0:
			c := unsavedDay{day: day, versions: maps.Clone(t.versions)}
			for _, r := range t.unsaved {
				c.rows = append(c.rows, *r)
			}
			changed = append(changed, c)
		case day < DayOf(now) && len(t.rows) > 0:
			l.days[day] = newTable(t.versions)
		}
	}
	return changed, expired
}

func (l *Ledger) write(ctx context.Context, c unsavedDay) error {
	records := []store.Pair{{Key: vectorKey(c.day), Value: encode(c.versions)}}
	for _, r := range c.rows {
		records = append(records, store.Pair{Key: rowKey(c.day, r.ID), Value: encode(r)})
	}
	if err := l.store.WritePairs(ctx, records); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.days[c.day].unsaved, func(id rowID, r *row) bool { return r.Version <= c.versions[id.Writer] })
	return nil
}

func (l *Ledger) expire(ctx context.Context, day Day) error {
	if l.store != nil {
		records, err := l.read(ctx, rowPrefix(day))
		if err != nil {
			return err
		}
		deletions := []store.Pair{{Key: vectorKey(day)}}
		for _, record := range records {
			deletions = append(deletions, store.Pair{Key: record.Key})
		}
		if err := l.store.WritePairs(ctx, deletions); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.days, day)
	return nil
}

func encode(v any) []byte {
	encoded, _ := cbor.Marshal(v) // this package's types hold only numbers and strings
	return encoded
}
