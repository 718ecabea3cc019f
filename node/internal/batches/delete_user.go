package batches

import (
	"cmp"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// deletedUser owns the tombstones of a deleted user's objects, which outlast the objects by weeks.
const deletedUser = "\x00deleted"

// DeleteOfUser ends and deletes the files and batches of a user whose headers this node has, and returns their IDs.
// covers reports whether an object that was created at a time in Unix ms is old enough.
//
// The jobs of the lines are left to the caller, which must cancel them and pass them to DeleteRests.
func (s *Service) DeleteOfUser(ctx context.Context, user string, covers func(at int64) bool) (ids []string, _ error) {
	var objects []*object
	for record, err := range s.localHeaders(ctx, job.ID{}) {
		if err != nil {
			return nil, err
		}
		o, err := decodeObject(record)
		if err == nil && o.Owner.User == user && covers(o.CreatedAt) {
			objects = append(objects, o)
		}
	}
	var failure error
	for _, o := range objects { // first, because a driver reads its input file
		if !o.ended() {
			failure = cmp.Or(failure, s.abandon(ctx, o))
		}
	}
	if failure != nil {
		return nil, failure
	}
	if len(objects) > 0 {
		defer s.announceDeletion(ctx)
	}
	for _, o := range objects {
		if err := s.deleteWithoutName(ctx, o); err != nil {
			return ids, err
		}
		if !o.Deleted {
			ids = append(ids, o.ID)
		}
	}
	return ids, nil
}

// abandon ends a running batch.
func (s *Service) abandon(ctx context.Context, o *object) error {
	if d := s.driver(o.ID); d != nil {
		d.abandoned.Store(true)
		d.cancel(ctx)
	}
	now, err := s.Records.Get(ctx, o.record.Job.ID)
	if err == nil && !now.State.Phase().Ended() {
		return &fault.Error{Kind: fault.Unavailable, Detail: "a batch is moving to another node", RetryAfter: time.Second}
	}
	return err
}

func (d *driver) abandon(ctx context.Context) error {
	if err := d.save(ctx); err != nil {
		return err
	}
	return d.service.Records.unpark(ctx, d.withoutCredentials(), Retention)
}

// deleteWithoutName deletes this node's share of an object, and leaves a tombstone for the other nodes' shares. That
// replaces any earlier tombstone.
func (s *Service) deleteWithoutName(ctx context.Context, o *object) error {
	nameless := *o
	nameless.Owner, nameless.Lines = Owner{User: deletedUser}, 0
	if o.Deleted {
		if err := s.Records.remove(ctx, tombstoneKey(o.ID)); err != nil {
			return err
		}
	}
	if err := s.Records.put(ctx, nameless.tombstone(o.ID)); err != nil {
		return err
	}
	return (&cleaner{Service: s}).remove(ctx, &nameless)
}

// DeleteRests deletes this node's parts of the large responses of lines.
func (s *Service) DeleteRests(ctx context.Context, lines []job.Snapshot) error {
	var keys []job.Key
	for _, line := range lines {
		keys = append(keys, restOf(line.State.Result).parts()...)
	}
	return s.Records.remove(ctx, keys...)
}
