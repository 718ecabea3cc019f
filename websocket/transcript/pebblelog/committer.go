package pebblelog

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// maxOperations and maxBatchBytes, written or scanned, bound one batch, and with it how long its first operation waits.
	maxOperations = 512
	maxBatchBytes = 1 << 20
	// reopenPause is the time between attempts to open a database that has failed.
	reopenPause = time.Second
	// sweepPause is the shortest time between sweeps, which lets transcripts expire in groups.
	sweepPause = time.Second
	// usagePause is how long after a write the database's size is measured.
	usagePause = 250 * time.Millisecond
)

// committer is the state that belongs to the goroutine of Run.
type committer struct {
	*Store
	db       *database // nil while closed
	failure  error     // why the database is closed, until retryAt
	retryAt  time.Time
	sweep    <-chan time.Time // nil while nothing can expire
	sweepAt  time.Time
	sampling <-chan time.Time // nil while usage is current
}

func (c *committer) run(ctx context.Context) error {
	if _, err := c.cfg.FS.Stat(c.cfg.Dir); err == nil {
		c.sweepBy(time.Now()) // an earlier process's transcripts must expire, and count towards the disk limit
	}
	for {
		var purged <-chan struct{}
		if c.db != nil {
			purged = c.db.purged
		}
		select {
		case op := <-c.ops:
			c.serve(op)
		case <-c.sweep:
			c.expire()
		case <-purged:
			c.expire() // also reopens the database if a write of the purge has failed
			c.sampleSoon()
		case <-c.sampling:
			c.sample()
		case <-ctx.Done():
			return c.close()
		}
	}
}

// serve commits first together with the operations that are waiting behind it.
func (c *committer) serve(first *operation) {
	ops := []*operation{first}
	err := c.commit(func(t *txn) error {
		for op := first; ; ops = append(ops, op) {
			if op.ctx.Err() != nil {
				op.done <- op.ctx.Err()
				ops = ops[:len(ops)-1]
			} else if err := op.apply(t); err != nil {
				return err
			}
			if len(c.ops) == 0 {
				runtime.Gosched() // sessions that are about to append can share this sync
			}
			if len(c.ops) == 0 || len(ops) == maxOperations || t.batch.Len()+t.scanned > maxBatchBytes {
				return nil
			}
			op = <-c.ops
		}
	})
	for _, op := range ops {
		op.done <- err
	}
}

// commit makes the changes of f durable.
func (c *committer) commit(f func(*txn) error) error {
	if err := c.open(); err != nil {
		return err
	}
	t := &txn{db: c.db, batch: c.db.NewIndexedBatch(), retention: c.cfg.Retention, now: time.Now()}
	err := f(t)
	if err == nil && !t.batch.Empty() {
		err = t.batch.Commit(pebble.Sync)
		c.sampleSoon()
	}
	if err != nil || c.db.cache.added > maxCached { // after an error it has changes that the database lacks
		c.db.cache = cache{}
	}
	err = errors.Join(err, t.batch.Close())
	if failure := c.db.fs.Failure(); failure != nil {
		c.fail(errors.Join(failure, c.close()))
		return failure
	}
	if t.deleted {
		c.db.purges.Deleted()
	}
	if t.sweepAt != 0 {
		c.sweepBy(time.UnixMilli(int64(t.sweepAt)))
	}
	return err
}

func (c *committer) open() (err error) {
	switch {
	case c.db != nil:
		return nil
	case time.Now().Before(c.retryAt):
		return c.failure
	}
	if c.db, err = openDatabase(c.cfg); err != nil {
		c.fail(err)
		return err
	}
	c.failure = nil
	chans.Notify(c.opened)
	c.sample()
	c.sweepBy(time.Now())
	return nil
}

func (c *committer) fail(err error) {
	if c.failure == nil {
		c.cfg.Logger.Error("transcript database failed", "dir", c.cfg.Dir, "error", err)
	}
	c.failure, c.retryAt = err, time.Now().Add(reopenPause)
}

func (c *committer) close() error {
	db := c.db
	if db == nil {
		return nil
	}
	c.db = nil
	c.usage.Store(nil)
	return db.Close()
}

// sweepBy makes sure that a sweep runs no later than at.
func (c *committer) sweepBy(at time.Time) {
	if c.sweep == nil || at.Before(c.sweepAt) {
		c.sweep, c.sweepAt = time.After(time.Until(at)), at
	}
}

// expire removes the transcripts that are due and schedules the next sweep.
func (c *committer) expire() {
	var next time.Time
	var removed bool
	err := c.commit(func(t *txn) (err error) {
		next, removed, err = t.sweep()
		return err
	})
	c.sweep = nil
	switch {
	case err != nil:
		c.sweepBy(time.Now().Add(time.Minute))
	case !next.IsZero():
		c.sweepBy(next)
	}
	if err == nil && removed && c.cfg.Full != nil && c.cfg.Full() {
		// Only a flush lets compactions free the space, and no writes will fill the memtable while the disk is full.
		_, _ = c.db.AsyncFlush() // fails only on a closed or read-only database
	}
}

func (c *committer) sampleSoon() {
	if c.sampling == nil {
		c.sampling = time.After(usagePause)
	}
}

// sample measures the database, and does so again while background work is changing its size.
func (c *committer) sample() {
	c.sampling = nil
	if c.db == nil {
		return
	}
	u, busy := c.db.usage()
	last := c.usage.Swap(&u)
	changed := last == nil || *last != u
	if changed {
		chans.Notify(c.resized)
	}
	if busy || changed {
		c.sampleSoon()
	}
}
