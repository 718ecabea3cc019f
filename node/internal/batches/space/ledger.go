package space

import (
	"cmp"
	"sync"
)

// firstResultBytes is what a line reserves until its batch has a result. It limits how many lines start at once in a small store.
const firstResultBytes = 256 << 10

// Object is a file or a batch.
type Object struct {
	ID, User string
	Bytes    int64
	// Local is set if the object is in this node's store. Any other object takes space only in Valkey.
	Local bool
	// Growing is set for a running batch, whose Bytes may lack its latest results.
	Growing bool
}

// entry is an object with the writes that this node makes to it.
type entry struct {
	Object
	writers  int   // its upload, or its lines in flight
	reserved int64 // for the results of those lines
	largest  int64 // of its results so far
	version  int64 // of the ledger, when a writer last ended
}

// total is the sum of several entries.
type total struct {
	local, all, reserved int64
	recent               int64 // the results that Readings may not include yet
}

// Ledger counts the batch data of each user. It adds this node's writes to the latest list of stored objects. The zero Ledger is
// empty. It is safe for concurrent use.
type Ledger struct {
	mu      sync.Mutex // guards the fields below
	entries map[string]*entry
	users   map[string]total
	sum     total
	version int64
}

// Version returns the value to pass to Replace. The caller must get it before it lists the objects.
func (l *Ledger) Version() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version++
	return l.version
}

// Replace sets the stored objects. It keeps those that this node has written since version, and those of other nodes unless the
// list is complete.
func (l *Ledger) Replace(objects []Object, version int64, complete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.entries
	l.entries, l.users, l.sum = make(map[string]*entry), make(map[string]total), total{recent: l.sum.recent}
	for _, o := range objects {
		e := cmp.Or(old[o.ID], new(entry))
		if o.Growing {
			o.Bytes, o.Local = max(o.Bytes, e.Bytes), o.Local || e.writers > 0 || e.largest > 0
		}
		e.Object, l.entries[o.ID] = o, e
	}
	for id, e := range old {
		if e.writers > 0 || e.version >= version || !complete && !e.Local {
			l.entries[id] = e
		}
	}
	for _, e := range l.entries {
		l.count(e, 1)
	}
}

// count adds an entry to the totals, or subtracts it if sign is -1.
func (l *Ledger) count(e *entry, sign int64) {
	user := l.users[e.User]
	for _, t := range [...]*total{&user, &l.sum} {
		t.all, t.reserved = t.all+sign*e.Bytes, t.reserved+sign*e.reserved
		if e.Local {
			t.local += sign * e.Bytes
		}
	}
	l.users[e.User] = user
}

// update changes the entry of an object that this node writes to. The caller must hold mu.
func (l *Ledger) update(id, user string, change func(*entry)) {
	if l.entries == nil {
		l.entries, l.users = make(map[string]*entry), make(map[string]total)
	}
	e := l.entries[id]
	if e == nil {
		e = &entry{ID: id, User: user}
		l.entries[id] = e
	}
	l.count(e, -1)
	e.Local, e.version = true, l.version
	change(e)
	l.count(e, 1)
}

// check returns a fault unless a user who has own of sum may store so many more bytes.
func check(r Readings, own, sum total, bytes int64) error {
	unwritten := sum.reserved + sum.recent + bytes
	if err := r.CheckVolume(unwritten); err != nil {
		return err
	}
	more, othersReserved := own.reserved+bytes, sum.reserved-own.reserved
	return cmp.Or(
		r.Store.check("the store of node "+r.Node, demand{own.local + more, sum.local - own.local + othersReserved, unwritten}),
		r.Valkey.check("Valkey", demand{own.all + more, sum.all - own.all + othersReserved, unwritten}),
	)
}

// Check returns a fault unless a user may store so many more bytes. It ignores reservations, which only delay a line until others end.
func (l *Ledger) Check(r Readings, user string, bytes int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkStored(r, user, bytes)
}

// checkStored is Check for a caller that holds mu.
func (l *Ledger) checkStored(r Readings, user string, bytes int64) error {
	own, sum := l.users[user], l.sum
	own.reserved, sum.reserved, sum.recent = 0, 0, 0
	return check(r, own, sum, bytes)
}

// CheckLine returns the error that Reserve would return.
func (l *Ledger) CheckLine(r Readings, user string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return check(r, l.users[user], l.sum, 0)
}

// Open starts a new object. It counts until a list that was made after the call of done lacks it.
func (l *Ledger) Open(id, user string) (done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reserve(id, user, 0)
}

// Grow adds bytes to an object, or returns a fault if its user may not store them.
func (l *Ledger) Grow(r Readings, id, user string, bytes int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.checkStored(r, user, bytes)
	if err == nil {
		l.update(id, user, func(e *entry) { e.Bytes += bytes })
	}
	return err
}

// Reserve sets space aside for the result of a batch's line, until done is called. It returns a fault if the user may store no
// more. The reservation itself may exceed the limit, so that a wrong guess does not stop a batch.
func (l *Ledger) Reserve(r Readings, batch, user string) (done func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := check(r, l.users[user], l.sum, 0); err != nil {
		return nil, err
	}
	bytes := int64(firstResultBytes)
	if e := l.entries[batch]; e != nil && e.largest > 0 {
		bytes = e.largest
	}
	return l.reserve(batch, user, bytes), nil
}

// reserve adds a writer to an object. The caller must hold mu.
func (l *Ledger) reserve(id, user string, bytes int64) (done func()) {
	l.update(id, user, func(e *entry) { e.writers, e.reserved = e.writers+1, e.reserved+bytes })
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.update(id, user, func(e *entry) { e.writers, e.reserved = e.writers-1, e.reserved-bytes })
	}
}

// AddResult counts the successful result of a batch's line, which is already stored. The caller must call measured once its
// Readings include the result.
func (l *Ledger) AddResult(batch, user string, bytes int64) (measured func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update(batch, user, func(e *entry) { e.Bytes, e.largest = e.Bytes+bytes, max(e.largest, bytes, 1) })
	l.sum.recent += bytes
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sum.recent -= bytes
	}
}
