// Package fleetstate is the table that the nodes of a fleet replicate: what operators have ordered, and the other facts
// of which only the latest counts. Usage, leases and the census merge differently, and have exchanges of their own.
//
// A record is named by its kind and its key. Of two versions, the one with the later time wins at every node. The table
// does not read values, so a node stores and passes on the kinds of a later release too.
//
// Each process numbers the versions that it writes, as one log for each scope. A node's version vector has the highest
// number that it has seen of each log, and an exchange carries the two vectors and what lies between them
// (exchange.go). Its cost thus depends on the changes and the writers, not on the size of the table. That needs two
// invariants:
//
//   - A node applies the versions of a log in order, and leaves out only those that were replaced or have expired.
//   - It stores them in the same order (store.go), so the stored records alone give its vector after a restart. A new
//     process starts new logs, so neither a lost write nor a restored backup makes it use a number twice.
//
// Nothing is deleted: a record ends when it expires. A version must not expire before one that it replaces and that an
// absent node may still have, or that one returns with the node.
//
// catch_up.go has the wait of a node that starts, and clocks.go the differences between the nodes' clocks.
//
// Nodes exchange records within a second of a change, and every 10 s otherwise. A starting node looks for a peer for a second, and
// gets its records before it starts jobs or calls. If it finds none, it starts anyway, and aquifer fleet says what it may lack. A
// command gets the time of the fleet's fastest clock, so a later resume wins even at a node that has not seen the pause. A clock
// that is over an hour ahead is left out.
//
// # Kinds
//
//	Kind                     Key                          Scope      Expires                      Package
//	backend pause            pool and backend, or host    region     beyond 1,000 former ones     limits/pauses
//	host pause               host, and a region or all    fleet      never                        limits/pauses
//	server pause             region and backend           fleet      with its backend pause       limits/pauses
//	limit                    host and scope               fleet      never                        limits/pauses
//	known host               hash of a target             fleet      after 8 days                 limits/knownhosts
//	revocation               hash of a user               region     after 31 days                routes/revocation
//	deleted job              job ID                       fleet      with the job                 peers/rebalance
//	operation                random ID                    fleet      after a job's longest life   jobs/operations
//	operation receipt        that ID and a node           fleet      the same                     jobs/operations
//	redelivery               job ID                       fleet      the same                     jobs/operations
//	cancelled group          hash of user and group       fleet      after an hour, or the same   jobs/groups
//	totals                   digest of written limits     fleet      after a day                  queue/targets
//	region move              region                       fleet      never                        peers/failover
//	region takeover          region                       fleet      never                        peers/failover
//
// A limit that covers a single node stays on that node. So do the kinds followed override,
// token users, dropped takeover and clocks.
//
// # Stored format
//
// Each record is one pair of store.KeyValues. Its key is "state/", the kind, a NUL and the record's key, and its value is the whole
// record in CBOR. A node keeps all records in memory. On a full disk, a change takes effect and is written later. A store without
// KeyValues keeps only the records of pauses and limits, each in the name of an override.
//
// At startup, a node converts the formats of earlier releases: the pairs "known hosts", "revocations", "region-moves" and
// "deleted/", and the overrides whose names start with "backend@". It deletes them after it has written their records, so a crash
// only repeats the step.
package fleetstate

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Kind says which package reads a record's value. Its text is stored and sent, and has no NUL.
type Kind string

// Record is one version of a fact. It is stored and sent as CBOR.
type Record struct {
	Kind Kind   `cbor:"1,keyasint"`
	Key  string `cbor:"2,keyasint"`
	// Scope is how far the record travels. It is the same for all versions of a key. The default is Node.
	Scope fanout.Scope `cbor:"3,keyasint"`
	// Time orders the versions of a key, in Unix ms. It may be ahead of the writer's clock.
	Time int64 `cbor:"4,keyasint"`
	// Writer is set by the table.
	Writer Writer `cbor:"5,keyasint"`
	// Expires is in Unix ms, or 0 for never.
	Expires int64 `cbor:"6,keyasint,omitempty"`
	// Value must not be changed once the table has it.
	Value []byte `cbor:"7,keyasint,omitempty"`
}

// Writer is a version's place in the log of the process that wrote it.
type Writer struct {
	_      struct{} `cbor:",toarray"`
	Log    uint64
	Number uint64
}

// compare orders two versions by their content.
func (r Record) compare(other Record) int {
	return cmp.Or(cmp.Compare(r.Time, other.Time), bytes.Compare(r.Value, other.Value))
}

func (r Record) expired(now time.Time) bool { return r.Expires != 0 && r.Expires <= now.UnixMilli() }

// Config configures a Table.
type Config struct {
	Self NodeName
	// Store may be nil. The node then has only the records of its peers after a restart.
	Store store.KeyValues
	// Sync makes the writes to Store outlast a power failure. It may be nil.
	Sync func(context.Context) error
	// Members is nil without a cluster, and Regions without other regions.
	Members Members
	Regions Regions
	// Unlisted reports whether nodes run that the member list lacks, as those of a cluster that this node cannot join.
	Unlisted func() bool
	// Released is called when Wait may have become shorter.
	Released func()
	Logger   *slog.Logger
}

// Members is the node's cluster.
type Members interface {
	exchange.Peers
	// Ready returns an error until the node knows the members.
	Ready() error
}

// Regions reaches the other regions.
type Regions interface {
	exchange.Peers
	// AllAsleep reports whether discovery has found no node of another region.
	AllAsleep() bool
}

// Table is a node's copy of the records. It is safe for concurrent use.
type Table struct {
	cfg     Config
	ownLogs map[fanout.Scope]uint64
	now     func() time.Time
	clocks  clocks
	catchUp catchUp
	v0130   catchUpV0130
	changed chan struct{} // capacity 1; wakes the saving
	saving  chan struct{} // a one-slot semaphore that serializes writes to the store

	// written counts the writes to the store, and synced those that Config.Sync has covered.
	written, synced atomic.Int64

	changing sync.Mutex // serializes changes, so that watchers get them in order; guards watchers; lock it before mu
	watchers map[Kind][]func([]Record)

	mu      sync.RWMutex // guards the fields below
	records map[Kind]map[string]*Record
	logs    map[uint64]*writerLog
	unsaved []store.Pair
}

// writerLog is what a node has of one process's versions for one scope.
type writerLog struct {
	scope fanout.Scope
	seen  uint64 // the highest number, even if that version was dropped
	// versions is ordered by number. It has replaced and expired ones too, until the next prune.
	versions []*Record
}

// Open returns a Table with the stored records. It contacts no node before Run.
func Open(ctx context.Context, c Config) (*Table, error) {
	t := &Table{
		cfg: c, now: clockOf(ctx), changed: make(chan struct{}, 1), saving: make(chan struct{}, 1),
		ownLogs:  make(map[fanout.Scope]uint64),
		watchers: make(map[Kind][]func([]Record)),
		records:  make(map[Kind]map[string]*Record),
		logs:     make(map[uint64]*writerLog),
	}
	for _, scope := range []fanout.Scope{fanout.Node, fanout.Region, fanout.Fleet} {
		id := rand.Uint64() //nolint:gosec // it only has to differ from the other logs
		t.ownLogs[scope] = id
		t.logs[id] = &writerLog{scope: scope}
	}
	t.catchUp.start(c)
	if err := t.load(ctx); err != nil {
		return nil, err
	}
	t.loadClocks()
	return t, nil
}

// Self returns the name of this node.
func (t *Table) Self() NodeName { return t.cfg.Self }

// Put writes new versions, which win over those that the node has. Each gets the latest of its own Time, Now, and a
// time just after the version that it replaces. They are in effect at once, and Run stores and sends them.
func (t *Table) Put(records ...Record) {
	now := t.Now().UnixMilli()
	t.change(func() (changed []Record) {
		for _, r := range records {
			r.Time = max(r.Time, now)
			if old := t.records[r.Kind][r.Key]; old != nil {
				r.Time = max(r.Time, old.Time+1)
			}
			changed = t.apply(changed, t.numbered(r))
		}
		return changed
	})
}

// Merge is Put for versions that were made elsewhere, such as in an earlier format. Each keeps its Time, and is dropped
// unless it wins.
func (t *Table) Merge(records ...Record) {
	t.change(func() (changed []Record) {
		for _, r := range records {
			if old := t.records[r.Kind][r.Key]; old == nil || r.compare(*old) > 0 {
				changed = t.apply(changed, t.numbered(r))
			}
		}
		return changed
	})
}

// numbered returns r as the next version in this process's log. The caller holds t.mu.
func (t *Table) numbered(r Record) Record {
	r.Scope = cmp.Or(r.Scope, fanout.Node)
	id := t.ownLogs[r.Scope]
	r.Writer = Writer{Log: id, Number: t.logs[id].seen + 1}
	return r
}

// change calls edit with t.mu held, and passes the records that it returns to the watchers.
func (t *Table) change(edit func() []Record) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	changed := edit()
	if len(t.unsaved) > 0 {
		chans.Notify(t.changed)
	}
	t.mu.Unlock()
	byKind := make(map[Kind][]Record)
	for _, r := range changed {
		byKind[r.Kind] = append(byKind[r.Kind], r)
	}
	for kind, records := range byKind {
		for _, watch := range t.watchers[kind] {
			watch(records)
		}
	}
}

// apply takes the next version of a log, and appends it to changed if its key now has other content. The caller holds
// t.mu.
func (t *Table) apply(changed []Record, r Record) []Record {
	old := t.records[r.Kind][r.Key]
	order := 1
	if old != nil {
		order = r.compare(*old)
	}
	t.logOf(r).seen = r.Writer.Number
	switch {
	case order < 0:
		return changed
	case order == 0 && r.Writer.Log < old.Writer.Log:
		return changed // two nodes have merged the same version, and all keep the same one
	case old == nil && r.expired(t.now()):
		return changed
	}
	t.insert(&r)
	t.markUnsaved(&r)
	if order == 0 {
		return changed
	}
	return append(changed, r)
}

// logOf returns the log of a version. The caller holds t.mu.
func (t *Table) logOf(r Record) *writerLog {
	if t.logs[r.Writer.Log] == nil {
		t.logs[r.Writer.Log] = &writerLog{scope: r.Scope}
	}
	return t.logs[r.Writer.Log]
}

// insert makes a version the current one. The caller holds t.mu.
func (t *Table) insert(r *Record) {
	if t.records[r.Kind] == nil {
		t.records[r.Kind] = make(map[string]*Record)
	}
	t.records[r.Kind][r.Key] = r
	log := t.logOf(*r)
	log.versions = append(log.versions, r)
}

// isLive reports whether a version is the current one, and has not expired. The caller holds t.mu.
func (t *Table) isLive(r *Record, now time.Time) bool {
	return t.records[r.Kind][r.Key] == r && !r.expired(now)
}

// Get returns the current version of a key, unless that has expired.
func (t *Table) Get(kind Kind, key string) (Record, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	r := t.records[kind][key]
	if r == nil || r.expired(t.now()) {
		return Record{}, false
	}
	return *r, true
}

// All returns the records of a kind that have not expired, in no order.
func (t *Table) All(kind Kind) (all []Record) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	now := t.now()
	for _, r := range t.records[kind] {
		if !r.expired(now) {
			all = append(all, *r)
		}
	}
	return all
}

// Len returns the number of a kind's records. It may count some that have expired within pruneInterval.
func (t *Table) Len(kind Kind) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.records[kind])
}

// Watch calls watch with the records of a kind, and then with each change, but not with an expiry. The calls do not
// overlap, and a change is confirmed only after them. watch may read the table, but must neither block nor write to it.
func (t *Table) Watch(kind Kind, watch func(changed []Record)) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.watchers[kind] = append(t.watchers[kind], watch)
	watch(t.All(kind))
}

// prune frees the expired records, the replaced versions, and the other processes' logs that have no version left.
func (t *Table) prune() {
	t.change(func() []Record {
		now := t.now()
		for id, log := range t.logs {
			for _, r := range log.versions {
				if t.records[r.Kind][r.Key] == r && r.expired(now) {
					delete(t.records[r.Kind], r.Key)
					t.markDeleted(r)
				}
			}
			log.versions = slices.DeleteFunc(log.versions, func(r *Record) bool { return !t.isLive(r, now) })
			if len(log.versions) == 0 && t.ownLogs[log.scope] != id {
				delete(t.logs, id)
			}
		}
		maps.DeleteFunc(t.records, func(_ Kind, byKey map[string]*Record) bool { return len(byKey) == 0 })
		return nil
	})
}
