package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Unfinished iterates over the work that can be offered to a peer. It implements store.HandOff.
func (s *Store) Unfinished(ctx context.Context) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		for id, err := range s.waitingDueFirst(ctx) {
			var h store.Handed
			if err == nil {
				h, err = s.readHanded(ctx, id)
			}
			_, begun := s.attempts.get(id)
			if store.MovedOn(err) || err == nil && begun {
				continue
			}
			if !yield(h, err) || err != nil {
				return
			}
		}
	}
}

// dueWithin is about the longest that a handoff takes.
const dueWithin = 5 * time.Minute

// waitingDueFirst iterates over the tenant queues and the retry schedule, in one snapshot. The work that is due after dueWithin comes
// last. The schedule has it before the parked jobs, whose order keys may be running.
func (s *Store) waitingDueFirst(ctx context.Context) iter.Seq2[job.ID, error] {
	return func(yield func(job.ID, error) bool) {
		from, to := appendDue(nil, time.Now().Add(dueWithin).UnixMilli(), 0, job.ID{}), appendDue(nil, job.ParkedDueAt, 0, job.ID{})
		var isLater bool
		parse := func(key, value []byte) (job.ID, error) {
			isLater = bytes.Compare(from, key) <= 0 && bytes.Compare(key, to) < 0
			return s.jobOfKey(key, value)
		}
		var later []job.ID
		for id, err := range scan(ctx, s, parse, []byte{kindQueue}, []byte{kindDue}) {
			if isLater && err == nil {
				later = append(later, id)
			} else if !yield(id, err) {
				return
			}
		}
		for _, id := range later {
			if !yield(id, nil) {
				return
			}
		}
	}
}

// readHanded reads a job and its payload, and returns the handoff copy.
func (s *Store) readHanded(ctx context.Context, id job.ID) (store.Handed, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return store.Handed{}, err
	}
	defer leave()
	now, err := s.snapshot(id)
	if err != nil {
		return store.Handed{}, err
	}
	var whole []byte
	if now.Webhook.State == job.WebhookPending || now.Webhook.State.Owable() {
		whole, err = s.readPayload(id)
	}
	return store.NewHanded(now, whole), ignoreNotFound(err)
}

// Offers iterates over all offered work. It implements store.HandOff.
func (s *Store) Offers(ctx context.Context) iter.Seq2[store.Offered, error] {
	return func(yield func(store.Offered, error) bool) {
		leave, err := s.beginRead(ctx)
		if err != nil {
			yield(store.Offered{}, err)
			return
		}
		leave()
		for id, to := range s.offers.all() {
			h, err := s.readHanded(ctx, id)
			if store.MovedOn(err) {
				continue
			}
			if !yield(store.Offered{Peer: to.Peer, Handed: h}, err) || err != nil {
				return
			}
		}
	}
}

// Offer marks work as offered to a peer. It implements store.HandOff.
func (s *Store) Offer(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error) {
	var taken []store.Handed // the commit callback may read this after ctx has ended
	err := s.transitionMany(ctx, idsOf(work), nil, func(c *change) (func(), error) {
		c.durable = true
		seen := make(map[job.ID]bool, len(work))
		for _, h := range work {
			ok, err := s.offerOne(c, peer, h, seen)
			if err != nil {
				return nil, err
			}
			if ok {
				taken = append(taken, h)
				seen[h.Job.ID] = true
			}
		}
		return func() {
			for _, h := range taken {
				s.queuedJobs.remove(h.Job.ID)
				s.queuedWebhooks.remove(h.Job.ID)
				s.offers.set(h.Job.ID, offer{Peer: peer, Moves: h.Job.Moves})
			}
		}, nil
	})
	if err != nil {
		return nil, err
	}
	return taken, nil
}

// offerOne marks a job as offered and removes its queue or retry entry. It skips the job if that entry no longer exists, which
// means that the job changed after the caller read it.
func (s *Store) offerOne(c *change, peer string, h store.Handed, seen map[job.ID]bool) (ok bool, err error) {
	id := h.Job.ID
	_, begun := s.attempts.get(id)
	_, offered := s.offers.get(id)
	if begun || offered || seen[id] {
		return false, nil
	}
	var buf [128]byte
	key := appendLocation(buf[:0], h)
	if err := s.get(key, func([]byte) error { return nil }); err != nil {
		return false, ignoreNotFound(err)
	}
	c.singleDelete(key)
	if h.Line() == job.Calls {
		c.singleDelete(appendTimed(buf[:0], kindDeadline, h.Job.Deadline, id))
	}
	return true, s.setRecord(c, appendID(buf[:0], kindOffer, id), offer{Peer: peer, Moves: h.Job.Moves}, 0)
}

// appendLocation appends the key of the work's queue entry or scheduled retry.
func appendLocation(b []byte, h store.Handed) []byte {
	if at := h.DueAt(); at != 0 {
		return appendDue(b, at, byte(dueKind(h.Line())), h.Job.ID)
	}
	e := h.Place()
	return appendQueueKey(b, h.Line(), e.Lane, e.Order)
}

func dueKind(l job.Line) store.DueKind {
	if l == job.Deliveries {
		return store.DueDelivery
	}
	return store.DueCall
}

// Keep cancels offers to a peer and restores the work. It implements store.HandOff.
func (s *Store) Keep(ctx context.Context, peer string, work []store.Handed) ([]store.Handed, error) {
	restored := make(map[job.ID]bool, len(work)) // jobs restored by this call
	err := s.endOffers(ctx, peer, work, func(c *change, h store.Handed) error {
		id := h.Job.ID
		restored[id] = true
		value := id[:]
		if h.DueAt() != 0 {
			value = appendLane(nil, h.Place().Lane)
		}
		var buf [128]byte
		c.set(appendLocation(buf[:0], h), value)
		if h.Line() == job.Calls {
			c.set(appendTimed(buf[:0], kindDeadline, h.Job.Deadline, id), nil)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	kept := make([]store.Handed, 0, len(work))
	seen := make(map[job.ID]bool, len(work))
	for _, h := range work {
		id := h.Job.ID
		there := restored[id]
		if !there {
			if there, err = s.isRestored(h); err != nil {
				return nil, err
			}
		}
		if there && !seen[id] {
			seen[id] = true
			kept = append(kept, h)
		}
	}
	return kept, nil
}

// isRestored reports whether the work is not offered and is in the position that it had before the offer.
func (s *Store) isRestored(h store.Handed) (bool, error) {
	if _, offered := s.offers.get(h.Job.ID); offered {
		return false, nil
	}
	now, err := s.snapshot(h.Job.ID)
	if err != nil {
		if store.MovedOn(err) {
			err = nil
		}
		return false, err
	}
	return h.Stands(now), nil
}

// Forget deletes offered jobs that the peer now has. It implements store.HandOff. An offered job does not expire, so only its original
// can take its idempotency key in the meantime.
func (s *Store) Forget(ctx context.Context, peer string, work []store.Handed) error {
	return s.deleteOffered(ctx, peer, work, true)
}

// Disown is Forget without tombstones, so the store can adopt the same copies later.
func (s *Store) Disown(ctx context.Context, peer string, work []store.Handed) error {
	return s.deleteOffered(ctx, peer, work, false)
}

func (s *Store) deleteOffered(ctx context.Context, peer string, work []store.Handed, tombstones bool) error {
	today := time.Now().UnixMilli() / dayMS
	s.offers.hasTombstones.Store(true)
	return s.endOffers(ctx, peer, work, func(c *change, h store.Handed) error {
		var buf [64]byte
		j, id := h.Job, h.Job.ID
		// A rerun or an imported job may have no key.
		r := removal{id: id, hash: j.Request.Key().Hash()}
		if err := readHolder(s.get, &r); err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
		if r.ownsKey {
			c.remove(appendKey(buf[:0], r.hash))
		}
		c.unindexJob(j.Request.UserID, id, groupKeys(j))
		c.removeDelayHint(id, h.State)
		c.removeOrdered(j)
		kinds := []byte{kindJob, kindState}
		if h.Line() == job.Deliveries {
			kinds = append(kinds, kindWebhook, kindFlushed, kindDigest, kindUnsuccessful)
			s.removePayload(c, id)
		}
		for _, kind := range kinds {
			c.remove(appendID(buf[:0], kind, id))
		}
		if !tombstones {
			return nil
		}
		return s.setRecord(c, appendTombstone(buf[:0], today, id), j.Moves, 0)
	})
}

// endOffers atomically removes the offers of work to a peer. It calls end for each job to add the remaining writes.
func (s *Store) endOffers(
	ctx context.Context, peer string, work []store.Handed, end func(*change, store.Handed) error,
) error {
	// An original may be taking the idempotency key of a held job.
	held := slices.DeleteFunc(slices.Clone(work), func(h store.Handed) bool { return !h.Job.OrderHeld })
	return s.transitionMany(ctx, idsOf(work), keysOf(held), func(c *change) (func(), error) {
		ended := make(map[job.ID]bool, len(work))
		for _, h := range work {
			id := h.Job.ID
			if to, ok := s.offers.get(id); !ok || ended[id] || to != (offer{Peer: peer, Moves: h.Job.Moves}) {
				continue
			}
			if err := end(c, h); err != nil {
				return nil, err
			}
			c.singleDelete(appendID(nil, kindOffer, id))
			ended[id] = true
		}
		return func() { s.offers.remove(slices.Collect(maps.Keys(ended))...) }, nil
	})
}

func idsOf(work []store.Handed) []job.ID {
	ids := make([]job.ID, len(work))
	for i, h := range work {
		ids[i] = h.Job.ID
	}
	return ids
}

// transitionMany is like transition, but changes many jobs atomically.
func (s *Store) transitionMany(
	ctx context.Context, ids []job.ID, keys []job.KeyHash, build func(*change) (func(), error),
) error {
	release, err := s.lockMany(ctx, ids, keys)
	if err != nil {
		return s.wrapIfFull(err)
	}
	c := s.newChange()
	c.unlock = release
	leave, err := s.beginRead(ctx)
	if err != nil {
		return s.abort(c, err)
	}
	made, err := build(c)
	leave()
	if err != nil || len(c.ops) == 0 {
		return s.abort(c, err)
	}
	c.onCommit = func(job.Order) { made() }
	_, err = s.commit(ctx, c)
	return err
}

// lockMany locks jobs and idempotency keys, and returns a function that unlocks them.
func (s *Store) lockMany(ctx context.Context, ids []job.ID, keys []job.KeyHash) (release func(), err error) {
	s.multiLockMu.Lock()
	defer s.multiLockMu.Unlock()
	held := s.newBatchLocks()
	if err = held.jobs.lock(ctx, ids...); err == nil {
		err = held.keys.lock(ctx, keys...)
	}
	if err != nil {
		held.unlock()
		return nil, err
	}
	return held.unlock, nil
}
