package usage

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// A deleted user's rows keep their IDs, versions and counts, and lose only the name. Nothing can therefore count twice.
//
// Only its writer can give a row a new version, so the exchange does not carry the new name. Each node renames its own
// copies instead, and keeps a mark: a hash of the user's ID, with the time of the deletion. It renames each older row
// of that user that arrives later. A mark also travels as a row without counts, so that it reaches a node that was
// stopped or restored from a backup.

// Deleted stands for all users who have been deleted.
const Deleted = "(deleted)"

// markPrefix starts the key of a stored mark. The hash follows, and the value is the time.
const markPrefix = "ud/"

// marks maps the hash of each deleted user to the time of the deletion, in Unix ms.
type marks map[string]int64

func hashOf(user string) string {
	sum := sha256.Sum256([]byte(user))
	return hex.EncodeToString(sum[:16])
}

func (m marks) covers(day Day, r *row) bool {
	return len(m) > 0 && r.createdAt(day) < m[hashOf(r.Key.User)]
}

// createdAt returns when the row's first call was counted, in Unix ms. For a row of v0.13.0 it is the start of the day.
func (r *row) createdAt(day Day) int64 { return max(r.CreatedAt, day.startMS()) }

func (d Day) startMS() int64 { return int64(d) * secondsPerDay * 1000 }

// isMark reports whether a row carries a mark. Its model then has the form HASH@TIME, which v0.13.0 passes on.
func (r *row) isMark() bool { return r.Key.User == Deleted && r.Key.Route == "" }

// noteMark adopts the mark in a peer's row, but spares the future if the peer's clock is ahead. The caller holds l.mu.
func (l *Ledger) noteMark(r *row) {
	hash, text, _ := strings.Cut(r.Key.Model, "@")
	at, _ := strconv.ParseInt(text, 10, 64) // an invalid time covers nothing
	at = min(at, time.Now().UnixMilli())
	if at > l.marks[hash] {
		l.marks[hash] = at
		l.unapplied[hash] = at
	}
}

// Hide counts a user's calls as those of Deleted, until the caller calls end.
func (l *Ledger) Hide(user string) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hidden = append(l.hidden, user)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.hidden, user)
		l.hidden = slices.Delete(l.hidden, i, i+1)
	}
}

// Anonymize moves a user's usage to Deleted, in memory, in the store and in copies, which may be nil. It returns how
// many rows of this node it has renamed. covers reports whether a row that began at a time in Unix ms is old enough.
func (l *Ledger) Anonymize(ctx context.Context, user string, covers func(at int64) bool, copies Copies) (int, error) {
	user, now := storable(user), time.Now()
	hash := hashOf(user)
	at := int64(sort.Search(int(now.UnixMilli()), func(ms int) bool { return !covers(int64(ms)) }))
	l.mu.Lock()
	l.marks[hash] = max(l.marks[hash], at)
	l.unapplied[hash] = l.marks[hash]
	l.mu.Unlock()

	isHers := func(day Day, r *row) bool { return r.Key.User == user && user != Deleted && covers(r.createdAt(day)) }
	renamed, err := l.applyMarks(ctx, isHers)
	if renamed > 0 {
		l.publishMark(hash, at, now)
	}
	if err != nil || copies == nil {
		return renamed, err
	}
	return renamed, l.renameCopies(ctx, copies, isHers, now)
}

func (l *Ledger) publishMark(hash string, at int64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.added++
	t := l.tableOf(DayOf(now))
	t.versions[t.writer]++
	r := t.rowFor(Key{User: Deleted, Model: hash + "@" + strconv.FormatInt(at, 10)}, now)
	r.Version = t.versions[t.writer]
	t.unsaved[r.ID] = r
}

// applyMarks renames the rows that the unapplied marks cover, or for which also returns true. It then stores the marks.
func (l *Ledger) applyMarks(ctx context.Context, also func(Day, *row) bool) (int, error) {
	if err := l.saving.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer l.saving.Release(1)
	l.mu.Lock()
	applying, days := maps.Clone(l.unapplied), slices.Collect(maps.Keys(l.days))
	l.mu.Unlock()
	if len(applying) == 0 && also == nil {
		return 0, nil
	}
	renamed := make(map[rowID]bool)
	for _, day := range days {
		err := l.renameDay(ctx, day, func(r *row) bool {
			covered := applying.covers(day, r) || (also != nil && also(day, r))
			if covered {
				renamed[r.ID] = true
			}
			return covered
		})
		if err != nil {
			return len(renamed), err
		}
	}
	records := l.expireMarks(time.Now())
	for hash, at := range applying {
		records = append(records, store.Pair{Key: []byte(markPrefix + hash), Value: encode(at)})
	}
	if err := l.writeIfAny(ctx, records); err != nil {
		return len(renamed), err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.unapplied, func(hash string, at int64) bool { return at == applying[hash] })
	return len(renamed), nil
}

// expireMarks removes the marks whose rows have all expired, and returns their deletions from the store.
func (l *Ledger) expireMarks(now time.Time) (deletions []store.Pair) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for hash, at := range l.marks {
		if at < l.firstKept(now).startMS() {
			delete(l.marks, hash)
			deletions = append(deletions, store.Pair{Key: []byte(markPrefix + hash)})
		}
	}
	return deletions
}

// renameDay renames the selected rows of a day. The caller holds l.saving.
func (l *Ledger) renameDay(ctx context.Context, day Day, selected func(*row) bool) error {
	l.mu.Lock()
	l.tableOf(day).rename(selected)
	l.mu.Unlock()
	if l.store == nil {
		return nil
	}
	rows, err := l.readRows(ctx, day)
	if err != nil {
		return err
	}
	var records []store.Pair
	for _, r := range rows {
		if selected(r) {
			r.Key.User = Deleted
			records = append(records, store.Pair{Key: rowKey(day, r.ID), Value: encode(r)})
		}
	}
	return l.writeIfAny(ctx, records)
}

func (l *Ledger) writeIfAny(ctx context.Context, records []store.Pair) error {
	if l.store == nil || len(records) == 0 {
		return nil
	}
	return l.store.WritePairs(ctx, records)
}

// rename gives the selected rows to Deleted. A later call of their user starts a new row.
func (t *table) rename(selected func(*row) bool) {
	for _, r := range t.rows {
		if !selected(r) {
			continue
		}
		total := t.totalOf(r.Key)
		total.tokens -= r.Counts.Tokens()
		if t.own[r.Key] == r {
			delete(t.own, r.Key)
			total.ownRows--
		}
		if *total == (userTotal{}) {
			delete(t.users, userKey{r.Key.Route, r.Key.User})
		}
		r.Key.User = Deleted
		t.totalOf(r.Key).tokens += r.Counts.Tokens()
	}
}

// renameCopies renames the selected rows in the copies. A write does nothing if the row's writer has a new version, so
// renameCopies reads again until it finds none.
func (l *Ledger) renameCopies(ctx context.Context, copies Copies, selected func(Day, *row) bool, now time.Time) error {
	for again := true; again; {
		versions, err := copies.UsageVersions(ctx, l.firstKept(now), DayOf(now)+1) // another clock may be ahead
		if err != nil {
			return err
		}
		again = false
		for day, writers := range versions {
			for writer, version := range writers {
				w := Write{Day: day, Writer: writer, After: version, Version: version, TTL: l.ttlOf(day, now)}
				found, err := renameCopiesOf(ctx, copies, w, selected)
				if err != nil {
					return err
				}
				again = again || found
			}
		}
	}
	return nil
}

func renameCopiesOf(ctx context.Context, copies Copies, w Write, selected func(Day, *row) bool) (found bool, _ error) {
	values, err := copies.ReadUsage(ctx, w.Day, w.Writer)
	w.Rows = make(map[uint64][]byte)
	for _, value := range values {
		var r row
		if len(w.Rows) < copyBatch && cbor.Unmarshal(value, &r) == nil && selected(w.Day, &r) {
			r.Key.User = Deleted
			w.Rows[r.ID.Created] = encode(r)
		}
	}
	if err != nil || len(w.Rows) == 0 {
		return false, err
	}
	return true, copies.WriteUsage(ctx, w)
}

// loadMarks fills the marks of a new ledger.
func (l *Ledger) loadMarks(ctx context.Context) error {
	records, err := l.read(ctx, markPrefix)
	for _, record := range records {
		var at int64
		if cbor.Unmarshal(record.Value, &at) == nil {
			l.marks[strings.TrimPrefix(string(record.Key), markPrefix)] = at
		}
	}
	return err
}
