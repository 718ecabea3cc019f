package pebblestore

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/keyclaim"
)

// Judge is a dry run of Adopt. It implements store.HandOff.
func (s *Store) Judge(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return s.judgeAll(ctx, work, newKeyOwners())
}

// keyOwners records what becomes of the idempotency keys of a batch.
type keyOwners struct {
	jobs map[job.KeyHash]job.Snapshot // the jobs of the batch that take their keys
	lost [][2]job.ID                  // the arguments of markRerun
}

func newKeyOwners() *keyOwners { return &keyOwners{jobs: make(map[job.KeyHash]job.Snapshot)} }

// markReruns must be called once the batch is stored.
func (s *Store) markReruns(ctx context.Context, o *keyOwners) {
	for _, ids := range o.lost {
		s.markRerun(ctx, ids[0], ids[1])
	}
}

func (o *keyOwners) has(j *job.Job) bool { return o.jobs[j.Request.Key().Hash()].Job == j }

func (s *Store) judgeAll(ctx context.Context, work []store.Handed, owners *keyOwners) ([]store.Adoption, error) {
	list := make([]store.Adoption, len(work))
	today := time.Now().UnixMilli() / dayMS
	adopted := make(map[job.ID]bool)
	for i, h := range work {
		v, err := s.judge(h, today)
		switch {
		case v != store.Adopted:
		case adopted[h.Job.ID]:
			v = store.Unsettled
		case h.Job.HasKey():
			v, err = s.claimKey(ctx, h.Snapshot(), owners)
		}
		if err != nil {
			return nil, err
		}
		if v == store.Adopted {
			adopted[h.Job.ID] = true
		}
		list[i].Verdict = v
	}
	// After the store has failed, a job that reads as Held may never have reached the disk.
	if err := s.volume.failure(); err != nil {
		return nil, err
	}
	return list, nil
}

// claimKey adds an incoming job to owners if it gets its idempotency key. Its verdict is Adopted or Taken.
func (s *Store) claimKey(ctx context.Context, in job.Snapshot, owners *keyOwners) (store.Verdict, error) {
	hash := in.Job.Request.Key().Hash()
	rival, taken := owners.jobs[hash]
	if !taken {
		holder, err := s.holder(ctx, hash)
		if holder.Gone != "" && !keyclaim.TakesKeptKey(in, holder.ID) {
			return store.Adopted, nil
		}
		if taken = err == nil && !holder.ID.IsZero() && holder.ID != in.Job.ID; taken {
			rival, err = s.snapshot(holder.ID)
		}
		if errors.Is(err, store.ErrCorrupt) {
			return store.Taken, nil
		}
		if ignoreNotFound(err) != nil {
			return 0, err
		}
		taken = taken && err == nil
	}
	if !taken {
		owners.jobs[hash] = in
		return store.Adopted, nil
	}
	verdict, takes := keyclaim.Decide(in, rival)
	winner, loser := rival, in
	if takes {
		winner, loser = in, rival
		owners.jobs[hash] = in
	}
	if keyclaim.Reruns(winner.Job.ID, loser.Job.ID, loser) {
		owners.lost = append(owners.lost, [2]job.ID{loser.Job.ID, winner.Job.ID})
	}
	return verdict, nil
}

// judge returns the verdict for one job, ignoring its idempotency key. If the local record is corrupt, the verdict is always
// Unsettled, because the version of the local copy is unknown.
func (s *Store) judge(h store.Handed, today int64) (store.Verdict, error) {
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
	return v, nil
}

// Adopt inserts jobs from another store. It implements store.HandOff.
func (s *Store) Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error) {
	release, err := s.lockMany(ctx, idsOf(work), keysOf(work))
	if err != nil {
		return nil, s.wrapIfFull(err)
	}
	c := s.newChange()
	c.unlock = release
	owners := newKeyOwners()
	list, added, err := s.buildAdopt(ctx, c, work, owners)
	if err != nil || len(added) == 0 {
		return list, s.abort(c, err)
	}
	c.durable = true
	c.onCommit = func(job.Order) { s.offers.remove(added...) }
	first, err := s.commit(ctx, c)
	if err != nil {
		return nil, err
	}
	s.markReruns(ctx, owners)
	for i := range list {
		if list[i].Entry.Order != 0 {
			list[i].Entry.Order += first - 1
		}
	}
	return list, nil
}

// keysOf returns the idempotency keys of the jobs.
func keysOf(work []store.Handed) (keys []job.KeyHash) {
	for _, h := range work {
		if h.Job.HasKey() {
			keys = append(keys, h.Job.Request.Key().Hash())
		}
	}
	return keys
}

// buildAdopt adds the writes that insert the jobs to c. The returned entries have relative sequence numbers, starting at 1.
func (s *Store) buildAdopt(
	ctx context.Context, c *change, work []store.Handed, owners *keyOwners,
) (list []store.Adoption, added []job.ID, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer leave()
	if s.volume.full() {
		return nil, nil, store.ErrFull
	}
	list, err = s.judgeAll(ctx, work, owners)
	if err != nil {
		return nil, nil, err
	}
	for i, h := range work {
		if list[i].Verdict != store.Adopted {
			continue
		}
		if err := s.adoptOne(c, h, owners.has(h.Job)); err != nil {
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
func (s *Store) adoptOne(c *change, h store.Handed, ownsKey bool) error {
	j, id := h.Job, h.Job.ID
	ended, inLane := h.Line() == job.Deliveries, h.DueAt() == 0
	var buf [128]byte
	if _, offered := s.offers.get(id); offered {
		c.singleDelete(appendID(buf[:0], kindOffer, id))
	}
	err := s.setRecord(c, appendID(buf[:0], kindJob, id), j, 0)
	c.indexJob(j)
	if !ended {
		c.set(appendTimed(buf[:0], kindDeadline, j.Deadline, id), nil)
		c.setOrdered(j)
	}
	if ownsKey {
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
		c.replaceDigest(h.Snapshot())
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
