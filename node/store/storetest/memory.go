package storetest

import (
	"bytes"
	"context"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// memory is a store.Store that is open on a Disk. The Disk's mutex guards all data.
type memory struct {
	disk    *Disk
	session int
	closed  atomic.Bool
	entered atomic.Uint64 // ledger entries appended since Open
}

// read calls f with the disk locked.
func (m *memory) read(ctx context.Context, f func(*Disk) error) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.closed.Load() {
		return store.ErrClosed
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return f(m.disk)
}

// change calls f, which validates a write and returns a function that applies it. The disk's Fault decides whether that function
// runs.
func (m *memory) change(ctx context.Context, method string, f func(*Disk) (func(), error)) error {
	return m.read(ctx, func(d *Disk) error {
		apply, err := f(d)
		if err != nil || apply == nil {
			return err
		}
		land := true
		if d.fault != nil {
			land, err = d.fault(method)
		}
		if land {
			apply()
			d.check(method)
		}
		return err
	})
}

func (m *memory) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	return m.add(ctx, "Insert", &record{job: j}, d)
}

func (m *memory) InsertBegun(ctx context.Context, j *job.Job, startedAt time.Time, d store.Durability) (store.Inserted, error) {
	begun := &openAttempt{Record: openattempt.First(j, startedAt), session: m.session}
	return m.add(ctx, "InsertBegun", &record{job: j, open: begun}, d)
}

func (m *memory) InsertDelayed(ctx context.Context, j *job.Job, dueAt int64, d store.Durability) (store.Inserted, error) {
	return m.add(ctx, "InsertDelayed", &record{job: j, state: job.State{DueAt: dueAt}}, d)
}

func (m *memory) add(ctx context.Context, method string, r *record, d store.Durability) (store.Inserted, error) {
	j := r.job
	got := store.Inserted{Durability: max(d, store.Flush)}
	err := m.change(ctx, method, func(d *Disk) (func(), error) {
		r.key = j.Request.Key().Hash()
		if holder := d.live(d.keys[r.key]); holder != nil && j.RedriveOf.IsZero() {
			got.Holder = &store.Holder{ID: holder.job.ID, Payload: holder.job.Request.Payload()}
			return nil, nil
		}
		return func() {
			if r.state.DueAt == 0 {
				r.state.Order = d.nextSeq()
			}
			d.jobs[j.ID] = r
			if j.RedriveOf.IsZero() {
				d.keys[r.key] = j.ID
			}
			got.Entry = job.Entry{Lane: j.Lane(), Order: r.state.Order, ID: j.ID}
		}, nil
	})
	if err != nil {
		return store.Inserted{}, err
	}
	return got, nil
}

func (m *memory) Find(ctx context.Context, key job.KeyHash) (h store.Holder, err error) {
	err = m.read(ctx, func(d *Disk) error {
		r := d.live(d.keys[key])
		if r == nil {
			return store.ErrNotFound
		}
		h = store.Holder{ID: r.job.ID, Payload: r.job.Request.Payload()}
		return nil
	})
	return h, err
}

func (m *memory) Get(ctx context.Context, id job.ID) (s job.Snapshot, err error) {
	err = m.with(ctx, id, func(r *record) { s = r.snapshot() })
	return s, err
}

// with calls f with the record of an unexpired job.
func (m *memory) with(ctx context.Context, id job.ID, f func(*record)) error {
	return m.read(ctx, func(d *Disk) error {
		r := d.live(id)
		if r == nil {
			return store.ErrNotFound
		}
		f(r)
		return nil
	})
}

func (r *record) snapshot() job.Snapshot {
	s := job.Snapshot{Job: r.job, State: r.state, Webhook: r.webhook}
	if r.open != nil {
		s.State = r.open.Apply(s.State)
	}
	return s
}

func (m *memory) Payload(ctx context.Context, id job.ID) (body []byte, err error) {
	err = m.with(ctx, id, func(r *record) {
		if r.payload != nil {
			body = bytes.Clone(r.payload)
		} else if r.state.Result != nil {
			body = r.state.Result.Body
		}
	})
	return body, err
}

func (m *memory) List(ctx context.Context, q store.Query) (page store.Page, err error) {
	err = m.read(ctx, func(d *Disk) error {
		for _, id := range d.ids() {
			r := d.live(id)
			if r == nil || !q.Before.IsZero() && bytes.Compare(id[:], q.Before[:]) >= 0 {
				continue
			}
			if len(page.Jobs) == q.Limit {
				page.Next = page.Jobs[q.Limit-1].Job.ID
				return nil
			}
			if s := r.snapshot(); matches(s, q) {
				page.Jobs = append(page.Jobs, s)
			}
		}
		return nil
	})
	return page, err
}

func matches(s job.Snapshot, q store.Query) bool {
	return (q.UserID == "" || q.UserID == s.Job.Request.UserID) &&
		(q.Status == "" || q.Status == s.State.Phase()) &&
		(q.Target == "" || q.Target == s.Job.Lane().Host()) &&
		(q.Webhook == "" || q.Webhook == s.Webhook.Phase())
}

func (m *memory) Lane(
	ctx context.Context, line job.Line, lane job.Lane, after job.Order, limit int,
) (list []job.Entry, err error) {
	err = m.read(ctx, func(d *Disk) error {
		list = between(d.entries(line), lane, after, math.MaxUint64, limit)
		return nil
	})
	return list, err
}

func (m *memory) Ahead(
	ctx context.Context, line job.Line, lane job.Lane, after, before job.Order, limit int,
) (n int, err error) {
	err = m.read(ctx, func(d *Disk) error {
		n = len(between(d.entries(line), lane, after, before, limit))
		return nil
	})
	return n, err
}

func between(all []job.Entry, lane job.Lane, after, before job.Order, limit int) (list []job.Entry) {
	for _, e := range all {
		if e.Lane == lane && e.Order > after && e.Order < before && len(list) < limit {
			list = append(list, e)
		}
	}
	return list
}

func (m *memory) Waiting(ctx context.Context, line job.Line) iter.Seq2[job.Entry, error] {
	return each(ctx, m, func(d *Disk) []job.Entry { return d.entries(line) })
}

func (m *memory) Pending(ctx context.Context) iter.Seq2[store.Due, error] {
	return each(ctx, m, (*Disk).retries)
}

// each returns an iterator over the result of list, which it calls once when the iteration starts.
func each[T any](ctx context.Context, m *memory, list func(*Disk) []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var all []T
		err := m.read(ctx, func(d *Disk) error {
			all = list(d)
			return nil
		})
		if err != nil {
			var none T
			yield(none, err)
			return
		}
		for _, x := range all {
			if !yield(x, nil) {
				return
			}
		}
	}
}

func (m *memory) Due(ctx context.Context, now time.Time, limit int) (list []store.Due, next time.Time, err error) {
	err = m.read(ctx, func(d *Disk) error {
		all := d.retries()
		for id, r := range d.jobs {
			if r.open == nil && r.peer == "" && !r.state.Phase().Ended() {
				all = append(all, store.Due{At: r.job.Deadline, Kind: store.DueDeadline, ID: id, Lane: r.job.Lane()})
			}
		}
		for _, x := range sortDue(all) {
			if x.At >= now.Add(store.DueHorizon).UnixMilli() {
				return nil
			}
			if x.At > now.UnixMilli() || len(list) == limit {
				next = time.UnixMilli(x.At)
				return nil
			}
			list = append(list, x)
		}
		return nil
	})
	return list, next, err
}

func (m *memory) Usage() store.Usage { return store.Usage{} }

func (m *memory) Sync(ctx context.Context) error {
	return m.change(ctx, "Sync", func(*Disk) (func(), error) { return func() {}, nil })
}

func (m *memory) Close() error {
	m.closed.Store(true)
	return nil
}
