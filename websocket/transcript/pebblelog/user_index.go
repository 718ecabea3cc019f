package pebblelog

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// indexRetry is the wait after the indexing of earlier transcripts has failed.
const indexRetry = time.Minute

// userHash is never 0, and leaves room for the upper bound of a scan.
func userHash(user string) uint64 {
	sum := sha256.Sum256([]byte(user))
	return binary.BigEndian.Uint64(sum[:])>>1 + 1
}

func userPrefix(hash uint64) []byte { return binary.BigEndian.AppendUint64([]byte{prefixUser}, hash) }

func (s sessionKey) inIndex(hash uint64) []byte { return append(userPrefix(hash), s[:]...) }

// index adds a transcript to the index of users. The caller stores h.
func (t *txn) index(s sessionKey, h *head, session string) error {
	h.User = userHash(transcript.UserOf(session))
	return t.batch.Set(s.inIndex(h.User), nil, nil)
}

// indexStored is index for a transcript whose ID is only in the database.
func (t *txn) indexStored(s sessionKey, h *head) error {
	var id []byte
	err := t.get(s.prefix(kindID), &id)
	return errors.Join(err, t.index(s, h, string(id)))
}

// indexEarlier waits until the database is open, and indexes the transcripts that an earlier release has written. It reads
// all heads at each start, because that release may have run again meanwhile.
func (s *Store) indexEarlier(ctx context.Context) {
	if !chans.Await(ctx, s.opened) {
		return
	}
	index := func(t *txn, s sessionKey, h head, session string) error {
		if h.User != 0 {
			return nil
		}
		err := t.index(s, &h, session)
		return errors.Join(err, t.set(s.prefix(kindHead), &h))
	}
	for s.walk(ctx, index) != nil { // the committer has logged the cause
		if !ctxtime.Sleep(ctx, indexRetry) {
			return
		}
	}
	s.indexed.Store(true)
}

// ListUser implements transcript.Catalog, in the order and with the cursors of List.
func (s *Store) ListUser(ctx context.Context, user, cursor string, limit int) ([]transcript.Summary, string, error) {
	return s.listPage(ctx, cursor, func(t *txn, after *sessionKey) (listing, error) {
		if s.indexed.Load() {
			return t.listUser(userHash(user), after, limit)
		}
		return t.list(after, limit)
	})
}

func (t *txn) listUser(hash uint64, after *sessionKey, limit int) (found listing, _ error) {
	from := userPrefix(hash)
	if after != nil {
		from = append(after.inIndex(hash), 0)
	}
	var s sessionKey
	examined := 0
	err := t.scan(from, userPrefix(hash+1), func(key, _ []byte) (bool, error) {
		if examined == limit {
			found.next = transcript.Key(s).String()
			return false, nil
		}
		examined++
		s = sessionKey(key[len(key)-len(s):])
		return true, found.add(t, s)
	})
	return found, err
}

// CountUnattributed implements transcript.Catalog. It reads only keys, and does so beside the committer.
func (s *Store) CountUnattributed(ctx context.Context) (n int, _ error) {
	if !s.indexed.Load() {
		return 0, nil
	}
	db, err := s.database(ctx)
	if err != nil {
		return 0, err
	}
	err = db.use(ctx, func(context.Context) error {
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: userPrefix(userHash("")), UpperBound: userPrefix(userHash("") + 1)})
		if err != nil {
			return err
		}
		for more := it.First(); more; more = it.Next() {
			n++
		}
		return it.Close()
	})
	return n, err
}
