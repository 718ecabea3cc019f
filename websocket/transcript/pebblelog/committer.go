package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// maxOperations and maxBatchBytes, written or scanned, bound one batch, and with it how long its first operation waits.
	maxOperations = 512
	maxBatchBytes = 1 << 20
	// reopenPause is the time between attempts to open a database that has failed.
	reopenPause = time.Second
	// sweepPause is the shortest time between sweeps, which lets transcripts expire in groups.
	sweepPause = time.Second
	// sweepRetry is the time between sweeps while the database takes no writes.
	sweepRetry = time.Minute
	// usagePause is how long after a write the database's size is measured.
	usagePause = 250 * time.Millisecond
)

// committer is the state that belongs to the goroutine of Run.
type committer struct {
	*Store
	db       *database        // nil while closed
	failure  error            // why the database is closed, or open only for reading
	retryAt  time.Time        // when to open it for writing again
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
			if c.unwritable.Load() {
				return nil // a write would fail the reads of its batch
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
	unwritable := cmp.Or(c.failure, c.db.checkStall())
	c.setUnwritable(unwritable != nil)
	err := f(t)
	var update *transcriptmove.Update
	if err == nil {
		update, err = t.update(c.cfg.Follower)
	}
	switch {
	case err != nil, t.batch.Empty():
	case unwritable != nil:
		err = unwritable
	default:
		err = t.batch.Commit(pebble.Sync)
		c.sampleSoon()
	}
	if err != nil || c.db.cache.added > maxCached { // after an error it has changes that the database lacks
		c.db.cache = cache{}
	}
	err = errors.Join(err, t.batch.Close())
	if failure := c.db.fs.Failure(); failure != nil {
		c.fail(failure)
		return failure
	}
	if update != nil && err == nil {
		c.cfg.Follower.Follow(*update)
	}
	if t.deleted && err == nil {
		c.db.purges.Deleted()
	}
	if t.sweepAt != 0 {
		c.sweepBy(time.UnixMilli(int64(t.sweepAt)))
	}
	return err
}

// open opens the database for writing if it can, and else for reading.
func (c *committer) open() error {
	switch {
	case c.db != nil && c.db.fs.Failure() != nil: // a flush has failed since the last commit
		c.fail(c.db.fs.Failure())
	case c.db != nil && c.failure == nil: // it is open for writing
	case !time.Now().Before(c.retryAt):
		c.tryWriting()
	}
	if c.db == nil {
		return c.failure
	}
	return nil
}

func (c *committer) tryWriting() {
	if c.db != nil && c.db.fs.checkRoomToOpen() != nil { // closing would only interrupt its readers
		c.retryAt = time.Now().Add(reopenPause)
		return
	}
	_ = c.close() // it was open only for reading
	db, err := openForWriting(c.cfg)
	if err != nil {
		c.fail(err)
		return
	}
	if c.failure != nil {
		c.cfg.Logger.Info("transcript database is writable again", "dir", c.cfg.Dir)
	}
	c.failure = nil
	c.setDatabase(db)
	c.sweepBy(time.Now())
}

// fail closes the database, and opens what has reached the disk for reading.
func (c *committer) fail(err error) {
	err = errors.Join(err, c.close())
	if c.failure == nil {
		c.cfg.Logger.Error("transcript database failed", "dir", c.cfg.Dir, "error", err)
	}
	c.failure = err
	if db, err := openForReading(c.cfg); err == nil { // otherwise the failure explains that too
		c.setDatabase(db)
	}
	c.retryAt = time.Now().Add(reopenPause)
	c.setUnwritable(true)
}

// setUnwritable also schedules a sweep, so that the state ends even if no call comes.
func (c *committer) setUnwritable(unwritable bool) {
	c.unwritable.Store(unwritable)
	if unwritable {
		c.sweepBy(time.Now().Add(sweepRetry))
	}
}

func (c *committer) setDatabase(db *database) {
	c.db = db
	chans.Notify(c.opened)
	c.sample()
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
	case err != nil, c.unwritable.Load():
		c.sweepBy(time.Now().Add(sweepRetry))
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
