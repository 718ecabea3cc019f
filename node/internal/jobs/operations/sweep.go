package operations

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	pageSize = 256
	// parallelism is the number of jobs that a sweep changes at a time, so that they share a disk sync.
	parallelism = 64
	// firstPause and maxPause bound the wait before a failed sweep is repeated.
	firstPause, maxPause = time.Second, time.Minute
	forgetInterval       = time.Hour
)

// Run applies the operations to the store until ctx ends. Each process applies all of them again, because the previous
// one may have stopped between storing a job and checking it.
func (s *Service) Run(ctx context.Context, changes Changes) error {
	s.changes = changes
	s.cfg.Table.Await(ctx) // an operation may have been withdrawn
	forgetting := time.NewTicker(forgetInterval)
	defer forgetting.Stop()
	var retry <-chan time.Time
	for pause := firstPause; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-forgetting.C:
			s.forgetExpired()
			continue
		case <-s.due:
		case <-retry:
		}
		err := s.sweep(ctx)
		if err == nil || ctx.Err() != nil {
			pause, retry = firstPause, nil
			continue
		}
		s.cfg.Logger.Warn("could not apply a stored operation, and will retry", "error", err)
		retry = time.After(pause)
		pause = backoff.Next(pause, firstPause, maxPause)
	}
}

// sweep applies what is due, and returns the last error. An operation that fails stays due, and delays no other.
func (s *Service) sweep(ctx context.Context) (failure error) {
	s.mu.Lock()
	ops := slices.SortedFunc(maps.Values(s.unswept), compareEntries)
	arrived := slices.Collect(maps.Keys(s.arrived))
	clear(s.arrived)
	s.mu.Unlock()
	for ids := range slices.Chunk(arrived, pageSize) {
		if err := s.applyToIDs(ctx, ids); err != nil {
			failure = err
			s.mu.Lock()
			for _, id := range ids {
				s.arrived[id] = true
			}
			s.mu.Unlock()
		}
	}
	for _, op := range ops {
		if err := s.applyOperation(ctx, op); err != nil {
			failure = err
			continue
		}
		s.finish(op)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unswept)+len(s.arrived) == 0 && !chans.Poll(s.swept) {
		close(s.swept)
	}
	return failure
}

func (s *Service) applyOperation(ctx context.Context, op *entry) error {
	r := op.Request
	s.mu.Lock()
	applied := s.appliedHere[op.ID]
	s.mu.Unlock()
	if r.Action == DeleteUser && !applied { // first, because a batch submits a deleted line again
		if err := s.cfg.Users.Erase(ctx, r, op.cutoff); err != nil {
			return err
		}
	}
	var err error
	if r.Job.IsZero() {
		err = s.applyToMatches(ctx, op)
	} else {
		err = s.applyToIDs(ctx, []job.ID{r.Job})
	}
	switch {
	case err != nil:
		return err
	case r.Action == Delete:
		return s.changes.FreeKeys(ctx, r, op.filter, func(id job.ID) bool {
			return op.covers(&job.Job{ID: id, CreatedAt: id.Time().UnixMilli(), Request: job.Request{UserID: r.User}})
		})
	}
	return nil
}

// applyToMatches applies all operations to the jobs that one of them may select.
func (s *Service) applyToMatches(ctx context.Context, op *entry) (failure error) {
	q := store.Query{UserID: op.Request.User}
	if op.filter != nil {
		q = op.filter.StoreQuery()
		q.Hints.MinStatus, q.Hints.MaxStatus = 0, 0 // a job may have had another response since
		q.Hints.Since, q.Hints.Until = 0, 0         // its times may be on another clock
	}
	q.Limit, q.Before = pageSize, op.cutoff.firstLaterID()
	for !q.Before.IsZero() && s.index.get(op.ID) != nil {
		page, err := s.cfg.Jobs.List(ctx, q)
		if err != nil {
			return err
		}
		if err := s.applyToJobs(ctx, page.Jobs); err != nil {
			failure = err
		}
		q.Before = page.Next
	}
	return failure
}

func (s *Service) applyToIDs(ctx context.Context, ids []job.ID) error {
	var jobs []job.Snapshot
	for _, id := range ids {
		now, err := s.cfg.Jobs.Get(ctx, id)
		switch {
		case errors.Is(err, store.ErrNotFound):
		case err != nil:
			return err
		default:
			jobs = append(jobs, now)
		}
	}
	for _, now := range jobs {
		for _, op := range s.deletionsOfOwner(now.Job) {
			if err := s.cfg.Users.Erase(ctx, op.Request, op.cutoff); err != nil {
				return err
			}
		}
	}
	return s.applyToJobs(ctx, jobs)
}

// deletionsOfOwner returns the deletions of users that cover the record of a file or a batch. A record has no user ID.
func (s *Service) deletionsOfOwner(j *job.Job) []*entry {
	if !j.IsRecord() || s.index.empty() {
		return nil
	}
	return slices.DeleteFunc(s.index.under(indexKey{user: j.Request.RecordOwner}), func(op *entry) bool {
		return op.Request.Action != DeleteUser || j.CreatedAt >= op.cutoff.Local()
	})
}

// applyToJobs makes some jobs match the operations.
func (s *Service) applyToJobs(ctx context.Context, jobs []job.Snapshot) error {
	var changing errgroup.Group
	changing.SetLimit(parallelism)
	var mu sync.Mutex // guards deletable
	deletable := make(map[job.ID]job.Key)
	for _, now := range jobs {
		e := s.effectOn(now)
		if e == (effect{}) {
			continue
		}
		changing.Go(func() error {
			err := s.endWork(ctx, now, e)
			if err == nil && e.deleted {
				mu.Lock()
				defer mu.Unlock()
				deletable[now.Job.ID] = now.Job.Request.Key()
			}
			return err
		})
	}
	err := changing.Wait()
	if len(deletable) > 0 {
		err = errors.Join(err, s.changes.Delete(ctx, deletable))
	}
	return err
}

// endWork cancels a job and drops its webhook, as far as an effect asks for that.
func (s *Service) endWork(ctx context.Context, now job.Snapshot, e effect) error {
	unfinished := !now.State.Phase().Ended()
	if e.cancelledAt != 0 && unfinished {
		if err := s.changes.Cancel(ctx, now.Job.ID); !isSettled(err) {
			return err
		}
	}
	if e.droppedAt != 0 && (unfinished || now.Webhook.Phase() == job.WebhookPending) {
		if err := s.changes.DropWebhook(ctx, now.Job.ID); !isSettled(err) {
			return err
		}
	}
	return nil
}

// isSettled reports whether a change has left nothing to repeat: it has worked, or the work has ended or moved
// meanwhile.
func isSettled(err error) bool {
	gone := errors.Is(err, store.ErrNotFound) || fault.Is(err, fault.NotFound)
	return err == nil || gone || fault.Is(err, fault.Conflict)
}

// finish records that an operation is applied, with a receipt if another node or a later process needs one.
func (s *Service) finish(op *entry) {
	self := s.cfg.Self
	s.mu.Lock()
	applied := s.appliedHere[op.ID]
	s.appliedHere[op.ID] = true
	delete(s.unswept, op.ID)
	s.mu.Unlock()
	gotAt, _ := op.cutoff.firstGot(op.cutoff.self)
	awaited := slices.Contains(op.Missed, self)
	clockIsBehind := gotAt < op.cutoff.on(op.cutoff.self)
	needed := awaited || clockIsBehind || op.Request.Action == DeleteUser
	if applied || !needed {
		return
	}
	value, _ := cbor.Marshal(receipt{op.ID, nodeTime{self, gotAt}}) // numbers and texts always encode
	key := op.ID + "/" + self.Region + "/" + self.ID
	s.cfg.Table.Put(fleetstate.Record{Kind: receiptKind, Key: key, Scope: fanout.Fleet, Expires: op.Expires, Value: value})
	if awaited {
		s.cfg.Logger.Info("applied a stored operation", "operation", op.ID, "action", op.Request.Action)
	}
}

func (s *Service) forgetExpired() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, op := range s.index.all() {
		if op.Expires <= time.Now().UnixMilli() {
			s.index.remove(op.ID)
			delete(s.unswept, op.ID)
		}
	}
	maps.DeleteFunc(s.receipts, func(id string, _ []nodeTime) bool { return s.index.get(id) == nil })
	maps.DeleteFunc(s.appliedHere, func(id string, _ bool) bool { return s.index.get(id) == nil })
}
