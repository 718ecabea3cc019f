package usage

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// retentionDays lets a month be compared with the same month of the previous year.
const retentionDays = 400

// Ledger holds a node's copy of the fleet's usage. Its exported fields may be set before its first use. It is safe for concurrent use.
type Ledger struct {
	// Days is the number of days that are kept, including today.
	Days int
	// HasLimit reports whether a user needs a row even in a full table, for a call with or without tokens. It must take no lock.
	HasLimit func(key Key, usesTokens bool) bool

	store   store.KeyValues // nil if all rows stay in memory
	corrupt *ratelog.Alarm
	failed  *ratelog.Alarm

	saving *semaphore.Weighted // serializes Save and applyMarks, so that no write overtakes a later one

	mu    sync.Mutex // guards the fields below and every table
	days  map[Day]*table
	added uint64 // the number of calls of Add and publishMark
	// unapplied holds those of the marks that the rows or the store may not reflect yet.
	marks, unapplied marks
	hidden           []string // the users who are being deleted
}

// Open reads the version vectors and today's rows from s, which may be nil.
func Open(ctx context.Context, s store.KeyValues, logger *slog.Logger, now time.Time) (*Ledger, error) {
	l := &Ledger{
		Days: retentionDays, HasLimit: func(Key, bool) bool { return false }, store: s, days: map[Day]*table{},
		saving: semaphore.NewWeighted(1), marks: marks{}, unapplied: marks{},
		corrupt: ratelog.NewAlarm(logger, "usage record is unreadable"), failed: ratelog.NewAlarm(logger, "usage not saved; it stays in memory"),
	}
	if s == nil {
		return l, nil
	}
	if err := cmp.Or(l.loadMarks(ctx), l.load(ctx, DayOf(now))); err != nil {
		return nil, err
	}
	return l, nil
}

// firstKept returns the oldest day that has not expired.
func (l *Ledger) firstKept(now time.Time) Day { return DayOf(now) - Day(l.Days) + 1 }

// Add counts calls of this node.
func (l *Ledger) Add(key Key, c Counts, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.added++
	if slices.Contains(l.hidden, key.User) {
		key.User = Deleted
	}
	l.tableOf(DayOf(now)).add(key, c, now, l.HasLimit)
}

// TokensToday returns the input and output tokens of a user's finished attempts on a route. It reads only memory, and has the tokens
// of other nodes after about a second, or two from other regions.
func (l *Ledger) TokensToday(route, user string, now time.Time) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.days[DayOf(now)]; t != nil {
		if total := t.users[userKey{route, storable(user)}]; total != nil {
			return total.tokens
		}
	}
	return 0
}

// tableOf returns the table of a day, and adds it if there is none. The caller holds l.mu.
func (l *Ledger) tableOf(day Day) *table {
	t := l.days[day]
	if t == nil {
		t = newTable(vector{})
		l.days[day] = t
	}
	return t
}

// Total is the usage of one key on all nodes.
type Total struct {
	Key
	Counts
}

// Totals returns the usage of a day, sorted by key. It selects the keys that match the fields that filter sets.
func (l *Ledger) Totals(ctx context.Context, day Day, filter Key) ([]Total, error) {
	return l.totalsBy(ctx, day, filter, ownKey)
}

func ownKey(r *row) Key { return r.Key }

// totalsBy is Totals, but adds up the selected rows under the keys that keyOf returns.
func (l *Ledger) totalsBy(ctx context.Context, day Day, filter Key, keyOf func(*row) Key) ([]Total, error) {
	matches := func(value, wanted string) bool { return wanted == "" || value == storable(wanted) }
	rows, err := l.rowsOf(ctx, day, func(r *row) bool {
		return !r.isMark() &&
			matches(r.Key.User, filter.User) && matches(r.Key.Route, filter.Route) && matches(r.Key.Model, filter.Model)
	})
	sums := make(map[Key]Total)
	for _, r := range rows {
		key := keyOf(&r)
		sum := Total{key, sums[key].Counts}
		sum.add(r.Counts)
		sums[key] = sum
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b Total) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Route, b.Route), cmp.Compare(a.Model, b.Model))
	}), err
}

// rowsOf returns the selected rows of a day. It reads memory before the store, because Save moves rows in that direction.
func (l *Ledger) rowsOf(ctx context.Context, day Day, selected func(*row) bool) (map[rowID]row, error) {
	rows, complete := l.rowsInMemory(day, selected)
	if complete {
		return rows, nil
	}
	stored, err := l.readRows(ctx, day)
	for _, r := range stored {
		if selected(r) && r.Version > rows[r.ID].Version {
			rows[r.ID] = *r
		}
	}
	return rows, err
}

func (l *Ledger) rowsInMemory(day Day, selected func(*row) bool) (rows map[rowID]row, complete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.days[day]
	if t == nil {
		return nil, true
	}
	rows = make(map[rowID]row)
	for id, r := range t.rows {
		if selected(r) {
			rows[id] = *r
		}
	}
	return rows, t.complete
}

// vectors returns copies of the version vectors of the days since from.
func (l *Ledger) vectors(from Day) map[Day]vector {
	l.mu.Lock()
	defer l.mu.Unlock()
	vectors := make(map[Day]vector)
	for day, t := range l.days {
		if day >= from {
			vectors[day] = maps.Clone(t.versions)
		}
	}
	return vectors
}
