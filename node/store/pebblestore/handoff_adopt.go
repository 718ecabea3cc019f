package pebblestore

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Judge is a dry run of Adopt. It implements store.HandOff.
func (s *Store) Judge(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return s.judgeAll(ctx, work)
}

func (s *Store) judgeAll(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	list := make([]store.Adoption, len(work))
	today := time.Now().UnixMilli() / dayMS
	var batch adoptionBatch
	for i, h := range work {
		v, err := s.judge(ctx, h, today)
		if err != nil {
			return nil, err
		}
		list[i].Verdict = batch.judge(h, v)
	}
	// After the store has failed, a job that reads as Held may never have reached the disk.
	if err := s.volume.failure(); err != nil {
		return nil, err
	}
	return list, nil
}

// judge returns the verdict for one job, ignoring the rest of its batch. If the local record is corrupt, the verdict is always
// Unsettled, because the version of the local copy is unknown.
func (s *Store) judge(ctx context.Context, h store.Handed, today int64) (store.Verdict, error) {
	id := h.Job.ID
	left, err := s.tombstoneMoves(today, id)
	var here *job.Job
	if err == nil {
		here, _, err = s.getJob(id)
		err = ignoreNotFound(err)
	}
	switch {
	case errors.Is(err, store.ErrCorrupt):
		return store.Unsettled, nil
	case err != nil:
		return 0, err
	}
	_, offered := s.offers.get(id)
	v := store.Weigh(h.Job.Moves, here, offered, left)
	if v == store.Unsettled && h.Line() == job.Deliveries {
		// A redelivery that a client requested at another node replaces the finished copy here.
		if until, err := s.finishedUntil(id); err == nil && until != 0 {
			v = store.Adopted
		}
	}
	if v != store.Adopted || !h.Job.RedriveOf.IsZero() {
		return v, nil
	}
	holder, taken, err := s.holder(ctx, h.Job.Request.Key().Hash())
	if errors.Is(err, store.ErrCorrupt) || taken && holder.ID != id {
		return store.Taken, nil
	}
	return v, err
}

// adoptionBatch tracks the IDs and idempotency keys that one Adopt call inserts, to detect duplicates within the call.
type adoptionBatch struct {
	ids  map[job.ID]bool
	keys map[job.KeyHash]bool
}

func (b *adoptionBatch) judge(h store.Handed, v store.Verdict) store.Verdict {
	if v != store.Adopted {
		return v
	}
	if b.ids == nil {
		b.ids, b.keys = make(map[job.ID]bool), make(map[job.KeyHash]bool)
	}
	if b.ids[h.Job.ID] {
		return store.Unsettled
	}
	b.ids[h.Job.ID] = true
	if h.Job.RedriveOf.IsZero() {
		hash := h.Job.Request.Key().Hash()
		if b.keys[hash] {
			return store.Taken
		}
		b.keys[hash] = true
	}
	return v
}

// Adopt inserts jobs from another store. It implements store.HandOff.
func (s *Store) Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	release, err := s.lockMany(ctx, idsOf(work), keysOf(work))
	if err != nil {
		return nil, s.wrapIfFull(err)
	}
	c := s.newChange()
	c.unlock = release
	list, added, err := s.buildAdopt(ctx, c, work)
	if err != nil || len(added) == 0 {
		return list, s.abort(c, err)
	}
	c.durable = true
	c.onCommit = func(job.Order) { s.offers.remove(added...) }
	first, err := s.commit(ctx, c)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if list[i].Entry.Order != 0 {
			list[i].Entry.Order += first - 1
		}
	}
	return list, nil
}

// keysOf returns the idempotency keys of the jobs. A redriven job has none.
func keysOf(work []store.Handed) (keys []job.KeyHash) {
	for _, h := range work {
		if h.Job.RedriveOf.IsZero() {
			keys = append(keys, h.Job.Request.Key().Hash())
		}
	}
	return keys
}

// buildAdopt adds the writes that insert the jobs to c. The returned entries have relative sequence numbers, starting at 1.
func (s *Store) buildAdopt(
	ctx context.Context, c *change, work []store.Handed,
) (list []store.Adoption, added []job.ID, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer leave()
	if s.volume.full() {
		return nil, nil, store.ErrFull
	}
	if list, err = s.judgeAll(ctx, work); err != nil {
		return nil, nil, err
	}
	for i, h := range work {
		if list[i].Verdict != store.Adopted {
			continue
		}
		if err := s.adoptOne(c, h); err != nil {
			return nil, nil, err
		}
		list[i].Entry = h.Place()
		list[i].Entry.Order = 0
		if h.DueAt() == 0 {
			c.nextSeq()
			list[i].Entry.Order = job.Order(len(c.seqBoundaries))
		}
		added = append(added, h.Job.ID)
	}
	return list, added, nil
}

// adoptOne adds one job, in place of an older copy that is offered or finished. It always writes the state and the
// pending webhook, so that no record of that copy remains.
func (s *Store) adoptOne(c *change, h store.Handed) error {
	j, id := h.Job, h.Job.ID
	ended, inLane := h.Line() == job.Deliveries, h.DueAt() == 0
	var buf [128]byte
	if _, offered := s.offers.get(id); offered {
		c.singleDelete(appendID(buf[:0], kindOffer, id))
	}
	err := s.setRecord(c, appendID(buf[:0], kindJob, id), j, 0)
	c.set(appendUser(buf[:0], j.Request.UserID, id), nil)
	if !ended {
		c.set(appendTimed(buf[:0], kindDeadline, j.Deadline, id), nil)
		c.setOrdered(j)
	}
	if j.RedriveOf.IsZero() {
		c.setHolder(j, j.Request.Key().Hash())
	}
	st := h.State
	st.Order = 0
	err = errors.Join(err, s.setRecord(c, appendID(buf[:0], kindState, id), st, 0))
	if inLane {
		c.stampRecord()
	}
	if ended {
		c.removeOrdered(j)
		err = errors.Join(err, s.removeFinished(c, id), s.adoptDelivery(c, h))
	}
	c.setDelayHint(id, h.State)
	e := h.Place()
	if inLane {
		c.enqueue(h.Line(), e.Lane, id)
	} else {
		c.set(appendDue(buf[:0], h.DueAt(), byte(dueKind(h.Line())), id), appendLane(nil, e.Lane))
	}
	return err
}

// adoptDelivery adds the pending webhook delivery and its payload to c.
func (s *Store) adoptDelivery(c *change, h store.Handed) error {
	id := h.Job.ID
	w := h.Webhook
	w.Order = 0
	err := s.setRecord(c, appendID(nil, kindWebhook, id), w, 0)
	if h.DueAt() == 0 {
		c.stampRecord()
	}
	if h.Payload != nil {
		c.setPayload(id, h.Payload)
		c.indexKept(id, h.State.Result.KeptWhole(), h.Webhook.State)
	}
	return err
}
