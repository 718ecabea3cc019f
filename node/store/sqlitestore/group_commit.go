package sqlitestore

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A commit writes each changed page to the WAL, and concurrent jobs change mostly the same pages. The writer that gets
// the connection therefore also runs the writes that wait for it, in one transaction. None returns before the commit.

// maxGroup bounds the writes of a transaction, and with it the wait of a reader.
const maxGroup = 32

type pendingWrite struct {
	apply func() error
	err   error
	done  chan struct{} // closed once err is final
}

// commitInGroup runs f atomically, and perhaps in the transaction of another writer.
func (s *Store) commitInGroup(ctx context.Context, f func() error) error {
	if chans.Poll(s.closing) {
		return store.ErrClosed
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	w := &pendingWrite{apply: f, done: make(chan struct{})}
	select {
	case s.lock <- struct{}{}:
		s.lead(w)
		<-s.lock
	case s.joins <- w:
		<-w.done
	case <-s.closing:
		return store.ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return w.err
}

// lead commits first and the writes that join it. If the transaction fails, each gets one of its own, so that no write
// fails for another's fault. The caller must hold s.lock.
func (s *Store) lead(first *pendingWrite) {
	group := []*pendingWrite{first}
	err := s.commit(func() error {
		for i := 0; i < len(group); i++ {
			w, changed := group[i], s.db.changed
			s.db.changed = false
			if w.err = w.apply(); w.err != nil && (s.db.changed || resultCode(w.err) != 0) {
				return w.err // other errors, such as store.ErrStale, need no rollback
			}
			s.db.changed = s.db.changed || changed
			if len(group) < maxGroup {
				select {
				case next := <-s.joins:
					group = append(group, next)
				default:
				}
			}
		}
		return nil
	})
	for _, w := range group {
		switch {
		case err == nil:
		case len(group) == 1:
			w.err = err
		default:
			w.err = s.commit(w.apply)
		}
		close(w.done)
	}
}
