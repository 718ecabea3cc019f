package sqlitestore

import (
	"context"
	"iter"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// canOffer reports whether the job has waiting work that is not offered yet.
func (r *record) canOffer() bool { return r.Open == nil && r.position().line != 0 }

// copyOf returns the handoff copy of a job with the peer that it is offered to. It returns store.ErrNotFound unless wanted accepts
// the job.
func (s *Store) copyOf(ctx context.Context, id job.ID, wanted func(*record) bool) (store.Offered, error) {
	return read(ctx, s, func(db *database) (store.Offered, error) {
		r, err := db.load(id)
		if err != nil {
			return store.Offered{}, err
		}
		if !wanted(r) {
			return store.Offered{}, store.ErrNotFound
		}
		var payload []byte
		if r.Webhook.State == job.WebhookPending || r.Webhook.State.Owable() {
			payload, err = db.payload(id)
		}
		return store.Offered{Peer: r.peer, Handed: store.NewHanded(r.snapshot(), payload)}, err
	})
}

// yieldLoaded yields the result of load for each row, and skips jobs that are missing. It reports whether to continue.
func yieldLoaded[Row, T any](rows iter.Seq2[Row, error], load func(Row) (T, error), yield func(T, error) bool) bool {
	for row, err := range rows {
		var loaded T
		if err == nil {
			if loaded, err = load(row); isMissing(err) {
				continue
			}
		}
		if !yield(loaded, err) || err != nil {
			return false
		}
	}
	return true
}

// Unfinished iterates over the work that can be offered, each tenant queue in order. It implements store.HandOff.
func (s *Store) Unfinished(ctx context.Context) iter.Seq2[store.Handed, error] {
	load := func(id job.ID) (store.Handed, error) {
		x, err := s.copyOf(ctx, id, (*record).canOffer)
		return x.Handed, err
	}
	return func(yield func(store.Handed, error) bool) {
		for _, line := range []job.Line{job.Calls, job.Deliveries} {
			if !yieldLoaded(s.Waiting(ctx, line), func(e job.Entry) (store.Handed, error) { return load(e.ID) }, yield) {
				return
			}
		}
		yieldLoaded(s.Pending(ctx), func(d store.Due) (store.Handed, error) { return load(d.ID) }, yield)
	}
}

// Offers iterates over all offered work. It implements store.HandOff.
func (s *Store) Offers(ctx context.Context) iter.Seq2[store.Offered, error] {
	ids := paged(ctx, s, func(db *database, last job.ID) ([]job.ID, error) {
		return selectAll(db, idColumn, `
			SELECT id FROM states INDEXED BY states_offered WHERE peer IS NOT NULL AND id > ? ORDER BY id LIMIT ?`, last[:], pageRows)
	})
	return func(yield func(store.Offered, error) bool) {
		yieldLoaded(ids, func(id job.ID) (store.Offered, error) {
			return s.copyOf(ctx, id, func(r *record) bool { return r.peer != "" })
		}, yield)
	}
}

// Finished iterates over copies of the jobs that have ended, have no pending webhook and have not expired. Jobs with an idempotency
// key come before the others, because their copies prevent repeats. In each group, the jobs that expire last come first. A copy has
// the same Moves as its original, because the original stays.
func (s *Store) Finished(ctx context.Context) iter.Seq2[store.Handed, error] {
	type row struct {
		expiresAt int64
		id        job.ID
		keyed     bool
	}
	rows := paged(ctx, s, func(db *database, last row) ([]row, error) {
		if last == (row{}) {
			last.expiresAt = math.MaxInt64
		}
		return selectAll(db, func(r *row) []any { return []any{&r.expiresAt, fixedBlob(r.id[:]), &r.keyed} }, `
			SELECT expires_at, id, key_hash IS NOT NULL FROM states JOIN jobs USING (id) WHERE expires_at > ? AND (expires_at, id) < (?, ?)
			ORDER BY expires_at DESC, id DESC LIMIT ?`, time.Now().UnixMilli(), last.expiresAt, last.id[:], pageRows)
	})
	keyedFirst := func(yield func(row, error) bool) {
		for _, keyed := range []bool{true, false} {
			for r, err := range rows {
				wanted := err != nil || r.keyed == keyed
				if wanted && !yield(r, err) {
					return
				}
			}
		}
	}
	return func(yield func(store.Handed, error) bool) {
		yieldLoaded(keyedFirst, func(r row) (store.Handed, error) {
			x, err := s.copyOf(ctx, r.id, (*record).finished)
			if err == nil {
				x.Job.Moves--
			}
			return x.Handed, err
		}, yield)
	}
}

// filterWork calls f once for each stored job in work, and returns the work for which f returned true.
func (db *database) filterWork(work []store.Handed, f func(store.Handed, *record) (bool, error)) (kept []store.Handed, err error) {
	seen := make(map[job.ID]bool, len(work))
	for _, h := range work {
		r, err := db.load(h.Job.ID)
		if seen[h.Job.ID] || isMissing(err) {
			continue
		}
		if err == nil {
			seen[h.Job.ID], err = f(h, r)
		}
		if err != nil {
			return nil, err
		}
		if seen[h.Job.ID] {
			kept = append(kept, h)
		}
	}
	return kept, nil
}

// Offer marks work as offered to a peer. It implements store.HandOff.
func (s *Store) Offer(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error) {
	return write(ctx, s, true, func(db *database) ([]store.Handed, error) {
		return db.filterWork(work, func(h store.Handed, r *record) (bool, error) {
			if !r.canOffer() || !h.SamePlace(r.snapshot()) {
				return false, nil
			}
			r.peer = peer
			return true, db.save(r)
		})
	})
}

// offeredAs reports whether the job is offered to peer as the copy h.
func (r *record) offeredAs(peer string, h store.Handed) bool {
	return peer != "" && r.peer == peer && h.Job.Moves == r.job.Moves+1
}

// Keep cancels offers to a peer. It implements store.HandOff.
func (s *Store) Keep(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error) {
	return write(ctx, s, false, func(db *database) ([]store.Handed, error) {
		return db.filterWork(work, func(h store.Handed, r *record) (_ bool, err error) {
			if r.offeredAs(peer, h) {
				r.peer = ""
				err = db.save(r)
			}
			return r.peer == "" && h.Stands(r.snapshot()), err
		})
	})
}

// Forget deletes offered jobs once the peer has them. It implements store.HandOff.
func (s *Store) Forget(ctx context.Context, peer string, work []store.Handed) error {
	return s.deleteOffered(ctx, peer, work, true)
}

// Disown is Forget without tombstones, so the store can adopt the same copies later.
func (s *Store) Disown(ctx context.Context, peer string, work []store.Handed) error {
	return s.deleteOffered(ctx, peer, work, false)
}

func (s *Store) deleteOffered(ctx context.Context, peer string, work []store.Handed, tombstones bool) error {
	return s.update(ctx, false, func(db *database) error {
		_, err := db.filterWork(work, func(h store.Handed, r *record) (bool, error) {
			if !r.offeredAs(peer, h) {
				return false, nil
			}
			if err := db.indexOrdered(r.job, false); err != nil {
				return false, err
			}
			if !tombstones {
				return true, db.remove(h.Job.ID, 0)
			}
			return true, db.remove(h.Job.ID, h.Job.Moves)
		})
		return err
	})
}
