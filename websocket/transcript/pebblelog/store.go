// Package pebblelog keeps transcripts in a Pebble database on the local disk.
//
// One goroutine applies all operations. It commits those that are waiting as one batch with one fsync, and returns their
// results afterwards, so nothing is visible before it is durable. The database is created on first use. After a disk error
// it is closed and opened again, which recovers everything that was acknowledged. While the disk takes no writes, it is
// open only for reading.
//
// A second store on another node can keep a copy of each transcript: see copy_source.go and copy_target.go.
//
// The database shares the job store's volume, and has no ballast, because a job's delivery can wait in the job store. On a volume
// under 1 GiB, its levels, tables and purge steps shrink in proportion, because a compaction needs free space for all its output. A
// compaction without room fails alone, and is retried after 5 s. It leaves up to 16 MiB free, because Pebble must flush its logs at
// the next start before it deletes leftover tables. If 16 sublevels collect in L0 meanwhile, writes fail, so that a write stall
// cannot block reads.
package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Config configures a Store.
type Config struct {
	// Dir is the database's directory.
	Dir string
	// FS is the file system; nil means the operating system's.
	FS        vfs.FS
	Retention transcript.Retention
	// Full reports whether the disk is over its limit. While it is, no entry is recorded. Nil means no limit.
	Full func() bool
	// Room returns the disk space that the transcripts may take now. Near it, the store trims them as transcript.MakeRoom
	// describes. Nil means no limit.
	Room func() transcript.Room
	// Follower, if not nil, gets every change, and delays the calls that make or read one until it has copied that.
	Follower transcriptmove.Follower
	// Logger may be nil.
	Logger *slog.Logger
}

var (
	errStopped = errors.New("the transcript store has stopped")
	errFull    = errors.New("the disk is over its limit")
)

// Store is a transcript.Store. Its methods block until Run is running.
type Store struct {
	cfg     Config
	ops     chan *operation
	stopped chan struct{}
	usage   atomic.Pointer[usage] // nil while the database is closed
	resized chan struct{}         // signals that usage has changed
	opened  chan struct{}         // signals that the database has been opened
	indexed atomic.Bool           // the index of users is complete
	// unwritable is set while the database takes no writes.
	unwritable atomic.Bool

	mu       sync.Mutex // guards watchers
	watchers map[transcript.Key][]*watcher
}

type watcher struct {
	writer string
	wake   func()
}

// operation is one call that waits for the committer. An error from apply fails every operation of the batch.
type operation struct {
	ctx   context.Context
	apply func(*txn) error
	done  chan error
}

// New returns a store. It touches no file.
func New(cfg Config) *Store {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Store{
		cfg: cfg, ops: make(chan *operation, maxOperations), stopped: make(chan struct{}), resized: make(chan struct{}, 1),
		opened: make(chan struct{}, 1), watchers: map[transcript.Key][]*watcher{},
	}
}

// Run serves calls, removes expired transcripts and makes room until ctx ends. Then it closes the database. It may be
// called once.
func (s *Store) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	defer close(s.stopped)
	background.Go(func() { s.indexEarlier(ctx) })
	if s.cfg.Room != nil {
		background.Go(func() { s.keepRoom(ctx) })
	}
	return (&committer{Store: s}).run(ctx)
}

// Usage returns the bytes that the database takes on disk and in memory that the Go runtime may not account for.
func (s *Store) Usage() (disk, memory int64) {
	if u := s.usage.Load(); u != nil {
		return u.disk, u.memory
	}
	return 0, 0
}

// LiveBytes returns the disk space of the database without its spare logs and the files that compactions are replacing.
func (s *Store) LiveBytes() int64 {
	if u := s.usage.Load(); u != nil {
		return u.live
	}
	return 0
}

// Unwritable reports whether writes fail because of a disk error or a full disk. The store has logged the cause.
func (s *Store) Unwritable() bool { return s.unwritable.Load() }

// call runs f in the committer and returns its result once the batch is durable.
func call[T any](ctx context.Context, s *Store, session string, f func(*txn, sessionKey) (T, error)) (T, error) {
	return callKey(ctx, s, sessionKey(transcript.KeyOf(session)), f)
}

// callKey is call for a key. The zero key is for operations that show no entries, and so need not wait for their
// copies.
func callKey[T any](ctx context.Context, s *Store, key sessionKey, f func(*txn, sessionKey) (T, error)) (T, error) {
	var result, none T
	var refusal error // concerns only this operation
	op := &operation{ctx: ctx, done: make(chan error, 1), apply: func(t *txn) (err error) {
		if result, err = f(t, key); errors.Is(err, transcriptmove.ErrMoving) {
			refusal, err = err, nil
		}
		return err
	}}
	for submit := s.ops; ; {
		select {
		case submit <- op:
			submit = nil
		case err := <-op.done:
			if err != nil {
				return none, fmt.Errorf("transcript in %s: %w", s.cfg.Dir, err)
			}
			if key != (sessionKey{}) {
				s.awaitCopy(ctx)
			}
			return result, refusal
		case <-s.stopped:
			return none, errStopped
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}

func (s *Store) awaitCopy(ctx context.Context) {
	if s.cfg.Follower != nil {
		s.cfg.Follower.Await(ctx)
	}
}

// database opens the database if it is closed, and returns it.
func (s *Store) database(ctx context.Context) (*database, error) {
	return callKey(ctx, s, sessionKey{}, func(t *txn, _ sessionKey) (*database, error) { return t.db, nil })
}

// Open implements transcript.Store.
func (s *Store) Open(ctx context.Context, session string) (transcript.State, error) {
	return call(ctx, s, session, func(t *txn, key sessionKey) (transcript.State, error) {
		return t.open(key, session)
	})
}

// Append implements transcript.Store.
func (s *Store) Append(ctx context.Context, session string, b transcript.Batch) (transcript.Receipt, error) {
	if len(b.Entries) > 0 && s.cfg.Full != nil && s.cfg.Full() {
		if s.cfg.Room != nil && s.LiveBytes() > s.cfg.Room().Bytes { // trimming will help, so the caller may wait
			return transcript.Receipt{}, fmt.Errorf("%w: %w", transcript.ErrFull, errFull)
		}
		return transcript.Receipt{}, errFull
	}
	return call(ctx, s, session, func(t *txn, key sessionKey) (transcript.Receipt, error) {
		r, err := t.append(key, session, b)
		if b.Signals() || len(r.Claimed) > 0 {
			s.notify(transcript.Key(key), &b) // A watcher's Read queues behind this batch, so it is safe to wake it before the commit.
		}
		return r, err
	})
}

// ShardOf implements transcript.Store. The store has one part.
func (*Store) ShardOf(string) int { return 0 }

// TTL implements transcript.Store.
func (s *Store) TTL() time.Duration { return s.cfg.Retention.TTL }

// Renew implements transcript.Store.
func (s *Store) Renew(ctx context.Context, session string) error {
	_, err := call(ctx, s, session, func(t *txn, key sessionKey) (struct{}, error) { return struct{}{}, t.renew(key) })
	return err
}

// MarkRead implements transcript.Store.
func (s *Store) MarkRead(ctx context.Context, session string, upTo protocol.Cursor) error {
	_, err := call(ctx, s, session, func(t *txn, key sessionKey) (struct{}, error) {
		return struct{}{}, t.markRead(key, upTo)
	})
	return err
}

// Read implements transcript.Store.
func (s *Store) Read(ctx context.Context, session string, after protocol.Cursor, limit int) (transcript.Page, error) {
	return s.ReadKey(ctx, transcript.KeyOf(session), after, limit)
}

// Watch implements transcript.Store.
func (s *Store) Watch(session, writer string, wake func()) (stop func()) {
	key, w := transcript.KeyOf(session), &watcher{writer, wake}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers[key] = append(s.watchers[key], w)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.watchers[key] = slices.DeleteFunc(s.watchers[key], func(other *watcher) bool { return other == w })
		if len(s.watchers[key]) == 0 {
			delete(s.watchers, key)
		}
	}
}

func (s *Store) notify(key transcript.Key, b *transcript.Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watchers[key] {
		if b.Wakes(w.writer) {
			w.wake()
		}
	}
}

func milliseconds(t time.Time) uint64 { return uint64(t.UnixMilli()) }
