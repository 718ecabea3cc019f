package holder

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// syncInterval is the longest that a copy waits for the disk.
	syncInterval = time.Second
	// reopenDelay follows a failure of the disk. Opening needs reopenRoom, because a failed attempt leaves files behind.
	reopenDelay = 5 * time.Second
	reopenRoom  = 2 * memtableBytes
	// The pause between two sweeps for expired copies is sweepPauseFactor times as long as a sweep, within these bounds.
	sweepPauseFactor = 200
	minSweepPause    = time.Minute
	maxSweepPause    = 10 * time.Minute
	// keptWork is how many bytes of a ward's unfinished jobs are never evicted. That would shrink no file.
	keptWork = memtableBytes
	// recordTTL is how long the record and the taken list of a ward without copies are kept.
	recordTTL = 7 * 24 * time.Hour
)

// used returns the bytes of all copies, before compression.
func (s *copyStore) used() (total int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.wards {
		total += w.record.Load().Bytes
	}
	return total
}

func (s *copyStore) free() int64 { return s.room.Load() - s.used() }

// historyReserve is the part of the room that finished jobs leave to new ones.
func (s *copyStore) historyReserve() int64 { return s.room.Load() / 5 }

// isFull reports whether not even a small job would get a copy.
func (s *copyStore) isFull() bool {
	return s.free() < min(s.room.Load()/100, pageBytes) || s.room.Load() == 0
}

// usage returns the bytes of the database on disk.
func (s *copyStore) usage() (disk int64) {
	_ = s.use(func(db *database) error { // a closed one has no figures
		disk = int64(db.Metrics().DiskSpaceUsage())
		return nil
	})
	return disk
}

// run syncs, expires and evicts copies until ctx ends. measure updates the room. A ward is live for the given time after
// a renewal.
func (s *copyStore) run(ctx context.Context, measure func(), live time.Duration) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		s.purges.Run(ctx, s.logger, func(ctx context.Context) (cost int64, _ error) {
			err := s.use(func(db *database) (err error) {
				cost, err = db.purge(ctx)
				return err
			})
			return cost, err
		})
	})
	running.Go(func() {
		for pause := minSweepPause; ctxtime.Sleep(ctx, pause); {
			began := time.Now()
			s.expire(ctx)
			pause = min(max(minSweepPause, sweepPauseFactor*time.Since(began)), maxSweepPause)
		}
	})
	for range ctxtime.Rounds(ctx, syncInterval) {
		measure()
		err := s.use(func(db *database) error {
			db.logs.sync()
			return db.failstop.Failure()
		})
		if err != nil {
			s.reopen(ctx)
		}
		s.makeRoom(ctx, live)
	}
}

// reopen replaces a database that has failed.
func (s *copyStore) reopen(ctx context.Context) {
	s.mu.Lock()
	db := s.db
	s.mu.Unlock()
	if db != nil {
		s.logger.Warn("the node keeps no copies of other nodes until its disk works again", "error", db.failstop.Failure())
		s.close()
	}
	if ctxtime.Sleep(ctx, reopenDelay) && s.openWithRoom() == nil {
		s.logger.Info("the node keeps copies of other nodes again")
	}
}

func (s *copyStore) openWithRoom() error {
	if space, err := s.fs.GetDiskUsage(s.fs.PathDir(s.dir)); err == nil && space.AvailBytes < reopenRoom {
		return errors.New("the disk is full")
	}
	return s.open()
}

// expire deletes the copies whose time has ended, and the records of wards that have been gone for long.
func (s *copyStore) expire(ctx context.Context) {
	now := time.Now()
	for _, w := range s.all() {
		s.removeWhile(ctx, w, func(_ *change, e *entry) (remove, more bool) {
			return e.finished() && e.ExpiresAt <= now.UnixMilli(), true
		})
		_ = s.change(ctx, w.id, func(c *change) error { // the next sweep tries again
			if c.Work+c.Finished == 0 && c.EndedAt != 0 && now.Sub(time.UnixMilli(c.EndedAt)) > recordTTL {
				c.forget()
			}
			return nil
		})
	}
}

// makeRoom deletes copies that exceed their room: those of the oldest finished jobs, and then of others. It spares
// the copies that may be the only ones.
func (s *copyStore) makeRoom(ctx context.Context, live time.Duration) {
	// Finished jobs give way before new ones are rejected.
	for _, step := range []struct {
		finished     bool
		below, until int64
	}{{true, s.historyReserve() / 2, s.historyReserve()}, {false, -s.historyReserve() / 2, 0}} {
		for _, w := range s.all() {
			if s.free() >= step.below || !w.heard.Load() || w.age() > live {
				continue
			}
			others := s.used() - w.record.Load().Bytes
			s.removeWhile(ctx, w, func(c *change, e *entry) (remove, more bool) {
				more = s.room.Load()-others-c.Bytes < step.until && (step.finished || c.Bytes > keptWork)
				remove = more && e.finished() == step.finished && !c.inInbox(e)
				c.Partial = c.Partial || (remove && step.finished)
				if remove && !step.finished {
					c.Counters, c.InSync = [2]int64{}, false // the ward then finds the jobs that lack a copy
				}
				return remove, more
			})
		}
	}
}

// removeWhile calls decide for a ward's copies, the oldest first, while it asks for more.
func (s *copyStore) removeWhile(ctx context.Context, w *ward, decide func(*change, *entry) (remove, more bool)) {
	var after job.ID
	for more := true; more; {
		more = false
		err := s.change(ctx, w.id, func(c *change) error {
			visited := 0
			return c.db.each(kindEntry, w.id, after, func(id job.ID, value []byte) (bool, error) {
				var e entry
				if err := cbor.Unmarshal(value, &e); err != nil {
					return false, err
				}
				remove, goOn := decide(c, &e)
				if remove {
					if err := c.remove(id, &e); err != nil {
						return false, err
					}
				}
				visited++
				after, more = id, goOn && visited == pageIDs
				return goOn && !more, nil
			})
		})
		if err != nil {
			return // the next round tries again
		}
	}
}
