package storetest

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// Disk is an in-memory store's data. Like a real disk, it outlives the stores that are opened on it. It checks its invariants
// after every write and fails the test if one is violated.
type Disk struct {
	t testing.TB

	// mu guards the fields below and serializes all reads and writes.
	mu         sync.Mutex
	fault      Fault
	jobs       map[job.ID]*record
	keys       map[job.KeyHash]job.ID
	overrides  map[string]store.Override // by host
	lastSeq    job.Order                 // the last sequence number assigned
	session    int                       // counts the stores opened
	ledger     ledger
	tombstones map[job.ID]tombstone // tombstones of jobs that were handed off
}

// record holds everything that is stored for one job.
type record struct {
	job     *job.Job
	key     job.KeyHash
	state   job.State
	webhook job.Webhook
	payload []byte
	open    *openAttempt // nil if no attempt is open
	peer    string       // the peer that the job is offered to, or empty
}

type openAttempt struct {
	openattempt.Record
	session int
}

// NewDisk returns an empty disk.
func NewDisk(t testing.TB) *Disk {
	return &Disk{
		t: t, jobs: make(map[job.ID]*record), keys: make(map[job.KeyHash]job.ID), overrides: make(map[string]store.Override),
		tombstones: make(map[job.ID]tombstone),
	}
}

// SetFault makes f decide the outcome of each write. Nil removes the fault.
func (d *Disk) SetFault(f Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = f
}

// Open returns a store that uses the disk's data. It simulates a restart: open attempts become interrupted attempts, and the
// previously opened store must no longer be used.
func (d *Disk) Open() (store.Store, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.session++
	return &memory{disk: d, session: d.session}, nil
}

// tried returns the number of attempts that have begun.
func (r *record) tried() int {
	if r.open != nil {
		return r.open.Number
	}
	return r.state.Tried
}

// location returns the record's tenant queue for a queue kind, with its sequence number or its retry time. All results are zero if
// the record has no waiting work of that kind.
func (r *record) location(line job.Line) (lane job.Lane, order job.Order, due int64) {
	ended := r.state.Phase().Ended()
	switch {
	case r.peer != "", r.open != nil && r.open.Unqueued:
		return job.Lane{}, 0, 0
	case line == job.Calls && !ended:
		return r.job.Lane(), r.state.Order, r.state.DueAt
	case line == job.Deliveries && ended && r.webhook.Phase() == job.WebhookPending:
		return r.job.WebhookLane(), r.webhook.Order, r.webhook.DueAt
	default:
		return job.Lane{}, 0, 0
	}
}

// expired reports whether the job has expired, so that reads must hide it.
func (r *record) expired(now time.Time) bool {
	return r.state.Phase().Ended() && r.webhook.State != job.WebhookPending && r.state.ExpiresAt <= now.UnixMilli()
}

// live returns the record of a job that has not expired, or nil.
func (d *Disk) live(id job.ID) *record {
	if r := d.jobs[id]; r != nil && !r.expired(time.Now()) {
		return r
	}
	return nil
}

// nextSeq assigns the next sequence number.
func (d *Disk) nextSeq() job.Order {
	d.lastSeq++
	return d.lastSeq
}

// entries returns all entries of a queue kind, one tenant queue at a time.
func (d *Disk) entries(line job.Line) []job.Entry {
	var list []job.Entry
	for id, r := range d.jobs {
		if lane, order, _ := r.location(line); order != 0 {
			list = append(list, job.Entry{Lane: lane, Order: order, ID: id})
		}
	}
	slices.SortFunc(list, func(a, b job.Entry) int {
		return cmp.Or(cmp.Compare(a.Lane.Target, b.Lane.Target),
			slices.Compare(a.Lane.Tenant[:], b.Lane.Tenant[:]), cmp.Compare(a.Order, b.Order))
	})
	return list
}

// retries returns all scheduled retries of jobs and webhook deliveries, earliest first.
func (d *Disk) retries() []store.Due {
	var list []store.Due
	for id, r := range d.jobs {
		for kind, line := range map[store.DueKind]job.Line{store.DueCall: job.Calls, store.DueDelivery: job.Deliveries} {
			if lane, _, due := r.location(line); due != 0 {
				list = append(list, store.Due{At: due, Kind: kind, ID: id, Lane: lane, Delayed: r.state.Delayed()})
			}
		}
	}
	return sortDue(list)
}

func sortDue(list []store.Due) []store.Due {
	slices.SortFunc(list, func(a, b store.Due) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Kind, b.Kind), slices.Compare(a.ID[:], b.ID[:]))
	})
	return list
}

// check fails the test if an invariant is violated. Each unfinished job and each pending delivery must be in exactly one location.
// Sequence numbers must be unique. Each idempotency key must map to a job with that key.
func (d *Disk) check(method string) {
	orders := make(map[job.Order]job.ID)
	for id, r := range d.jobs {
		for _, line := range []job.Line{job.Calls, job.Deliveries} {
			lane, order, due := r.location(line)
			if waits := lane != (job.Lane{}); waits && (order != 0) == (due != 0) {
				d.t.Errorf("%s: job %s has sequence number %d and is due at %d in %v", method, id, order, due, line)
			}
			if other, taken := orders[order]; taken && order != 0 {
				d.t.Errorf("%s: jobs %s and %s have the same sequence number", method, id, other)
			}
			orders[order] = id
		}
		if r.open != nil && (r.state.Phase().Ended() || r.state.DueAt != 0) {
			d.t.Errorf("%s: job %s has an open attempt and is not in its tenant queue", method, id)
		}
	}
	for hash, id := range d.keys {
		if r := d.jobs[id]; r == nil || r.key != hash {
			d.t.Errorf("%s: an idempotency key maps to job %s, which is missing or has another key", method, id)
		}
	}
}

// ids returns all jobs, newest first.
func (d *Disk) ids() []job.ID {
	ids := slices.Collect(maps.Keys(d.jobs))
	slices.SortFunc(ids, func(a, b job.ID) int { return slices.Compare(b[:], a[:]) })
	return ids
}
