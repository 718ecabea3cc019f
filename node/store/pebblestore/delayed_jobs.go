package pebblestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// InsertDelayed adds a job to the retry schedule. It implements store.Delayer. The records are those of a retry, so a build without
// delays also runs the job at the right time.
func (s *Store) InsertDelayed(ctx context.Context, j *job.Job, dueAt int64, d store.Durability) (store.Inserted, error) {
	got, err := s.add(ctx, j, start{dueAt: dueAt}, d)
	got.Entry.Order = 0
	return got, err
}

// schedule adds the state and the schedule entry of a delayed job to c.
func (s *Store) schedule(c *change, id job.ID, lane job.Lane, state job.State) error {
	var key, value [128]byte
	c.set(appendDue(key[:0], state.DueAt, byte(store.DueCall), id), appendLane(value[:0], lane))
	c.setDelayHint(id, state)
	return s.setRecord(c, appendID(key[:0], kindState, id), &state, 0)
}

// setDelayHint records that a job is delayed, if it is. The hints sort like the retry schedule, so Pending recognizes a million
// delayed jobs without reading their states. A job that an older build has adopted has no hint.
func (c *change) setDelayHint(id job.ID, state job.State) {
	if state.Delayed() {
		c.set(appendTimed(nil, kindDelayed, state.DueAt, id), nil)
	}
}

// removeDelayHint undoes setDelayHint.
func (c *change) removeDelayHint(id job.ID, state job.State) {
	if state.Delayed() {
		c.remove(appendTimed(nil, kindDelayed, state.DueAt, id))
	}
}

// markDelayed sets d.Delayed from the job's state. A job whose state is missing or corrupt counts as a retry, and Requeue reports
// the record.
func (s *Store) markDelayed(d *store.Due) error {
	if d.Kind != store.DueCall {
		return nil
	}
	var state job.State
	_, err := s.getRecord(kindState, d.ID, &state)
	if store.MovedOn(err) {
		return nil
	}
	d.Delayed = state.Delayed()
	return err
}
