package usage

import (
	"math/rand/v2"
	"strings"
	"time"
)

// Other stands for the models or users that a day has no more rows for.
const Other = "(other)"

// The bounds on a day's rows. Models are merged first, because a user's daily limit needs the user's total. A user with a limit gets
// a row beyond them.
const (
	maxModelsPerUser = 100 // on one route; a client may name any model
	maxModelRows     = 10_000
	maxUserRows      = 20_000
)

// table holds the rows of one day that are in memory. The Ledger's mutex guards it.
type table struct {
	versions vector // covers the stored rows too
	complete bool   // the store has no row that rows lacks
	rows     map[rowID]*row
	unsaved  map[rowID]*row
	users    map[userKey]*userTotal

	writer uint64       // of the rows that this table counts in
	own    map[Key]*row // those rows
}

type userKey struct{ route, user string }

type userTotal struct {
	tokens  int64 // of all writers
	ownRows int
}

// newTable returns a table without rows. It has a new writer, so that it never continues a row that is only in the store.
func newTable(stored vector) *table {
	return &table{
		versions: stored, complete: len(stored) == 0, writer: rand.Uint64(),
		rows: map[rowID]*row{}, unsaved: map[rowID]*row{}, users: map[userKey]*userTotal{}, own: map[Key]*row{},
	}
}

// add counts calls of this node.
func (t *table) add(key Key, c Counts, now time.Time, hasLimit func(Key, bool) bool) {
	t.versions[t.writer]++
	r := t.own[key]
	if r == nil {
		r = t.rowFor(t.bounded(key, hasLimit(key, c.Tokens() > 0)), now)
	}
	r.Version = t.versions[t.writer]
	r.Counts.add(c)
	t.unsaved[r.ID] = r
	t.totalOf(r.Key).tokens += c.Tokens()
}

// bounded returns the key under which the calls of a key without a row are counted.
func (t *table) bounded(key Key, hasLimit bool) Key {
	key.User, key.Model = storable(key.User), storable(key.Model)
	user := t.users[userKey{key.Route, key.User}]
	switch {
	case key.User == Visitors && key.Model == "": // one row for each route
	case user == nil && len(t.rows) >= maxUserRows && !hasLimit:
		key.User, key.Model = Other, Other
	case len(t.rows) >= maxModelRows, user != nil && user.ownRows >= maxModelsPerUser:
		key.Model = Other
	}
	return key
}

// rowFor returns the table's own row for a key, and adds it if there is none.
func (t *table) rowFor(key Key, now time.Time) *row {
	if r := t.own[key]; r != nil {
		return r
	}
	key = Key{strings.Clone(key.User), strings.Clone(key.Route), strings.Clone(key.Model)} // they may point into a request
	r := &row{ID: rowID{t.writer, t.versions[t.writer]}, Key: key, CreatedAt: now.UnixMilli()}
	t.own[key], t.rows[r.ID] = r, r
	t.totalOf(key).ownRows++
	return r
}

func (t *table) totalOf(key Key) *userTotal {
	k := userKey{key.Route, key.User}
	total := t.users[k]
	if total == nil {
		total = new(userTotal)
		t.users[k] = total
	}
	return total
}

// put adds or replaces a row of another writer.
func (t *table) put(r *row) {
	if old := t.rows[r.ID]; old != nil {
		t.totalOf(old.Key).tokens -= old.Counts.Tokens() // the row may have lost its name since
	}
	t.totalOf(r.Key).tokens += r.Counts.Tokens()
	t.rows[r.ID] = r
}

// merge adds a peer's rows. It skips a writer whose earlier changes the table lacks, as it may after a crash, because the version
// vector would then hide them for good.
func (t *table) merge(d delta) {
	for _, r := range d.Rows {
		writer := r.ID.Writer
		if known := t.versions[writer]; known >= d.After[writer] && r.Version > known {
			t.put(&r)
			t.unsaved[r.ID], t.versions[writer] = &r, r.Version
		}
	}
}
