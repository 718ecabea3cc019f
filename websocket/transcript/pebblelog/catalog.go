package pebblelog

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// List implements transcript.Catalog. It lists in the order of the keys, and its cursor is the last key that it examined.
func (s *Store) List(ctx context.Context, cursor string, limit int) (page []transcript.Summary, next string, err error) {
	return s.listPage(ctx, cursor, func(t *txn, after *sessionKey) (listing, error) { return t.list(after, limit) })
}

// listPage calls list with the key in a cursor, or with nil at the start.
func (s *Store) listPage(
	ctx context.Context, cursor string, list func(t *txn, after *sessionKey) (listing, error),
) (page []transcript.Summary, next string, _ error) {
	var after *sessionKey
	if cursor != "" {
		key, err := transcript.ParseKey(cursor)
		if err != nil {
			return nil, "", transcript.ErrListCursor
		}
		after = new(sessionKey(key))
	}
	if s.unused() {
		return nil, "", nil
	}
	found, err := callKey(ctx, s, sessionKey{}, func(t *txn, _ sessionKey) (listing, error) { return list(t, after) })
	return found.page, found.next, err
}

// Stat implements transcript.Catalog.
func (s *Store) Stat(ctx context.Context, key transcript.Key) (transcript.Summary, error) {
	if s.unused() {
		return transcript.Summary{}, nil
	}
	return callKey(ctx, s, sessionKey(key), (*txn).stat)
}

// ReadKey implements transcript.Catalog.
func (s *Store) ReadKey(ctx context.Context, key transcript.Key, after protocol.Cursor, limit int) (transcript.Page, error) {
	return callKey(ctx, s, sessionKey(key), func(t *txn, key sessionKey) (transcript.Page, error) { return t.read(key, after, limit) })
}

// unused reports whether the database does not exist yet. Looking for transcripts must not create it.
func (s *Store) unused() bool {
	if s.usage.Load() != nil {
		return false
	}
	_, err := s.cfg.FS.Stat(s.cfg.Dir)
	return errors.Is(err, fs.ErrNotExist)
}

func (t *txn) stat(s sessionKey) (transcript.Summary, error) {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Expires <= milliseconds(t.now) {
		return transcript.Summary{}, err
	}
	var id []byte
	err := t.get(s.prefix(kindID), &id)
	return transcript.Summary{
		Bounds: h.bounds(), Key: transcript.Key(s), Session: string(id),
		Updated: time.UnixMilli(t.updated(h)), Expires: time.UnixMilli(int64(h.Expires)),
	}, err
}

type listing struct {
	page []transcript.Summary
	next string
}

// add lists a transcript unless it has expired.
func (l *listing) add(t *txn, s sessionKey) error {
	summary, err := t.stat(s)
	if summary.Epoch != 0 {
		l.page = append(l.page, summary)
	}
	return err
}

// list examines up to limit transcripts. It seeks from one to the next, so their lengths do not matter.
func (t *txn) list(after *sessionKey, limit int) (found listing, err error) {
	from := []byte{prefixTranscript}
	if after != nil {
		from = after.prefix(0xff)
	}
	it, err := t.batch.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{prefixTranscript + 1}})
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var s sessionKey
	for more, examined := it.First(), 0; more; more, examined = it.SeekGE(s.prefix(0xff)), examined+1 {
		if examined == limit {
			found.next = transcript.Key(s).String()
			break
		}
		s = sessionKey(it.Key()[1:])
		if err := found.add(t, s); err != nil {
			return found, err
		}
	}
	return found, nil
}

// visitor gets one unexpired transcript in the committer.
type visitor func(t *txn, s sessionKey, h head, session string) error

// walk visits all unexpired transcripts in the order of their keys, a page at a time. After an error, visit may still
// be running.
func (s *Store) walk(ctx context.Context, visit visitor) (err error) {
	if s.unused() {
		return nil
	}
	for from := []byte{prefixTranscript}; from != nil && err == nil; {
		page := from
		from, err = callKey(ctx, s, sessionKey{}, func(t *txn, _ sessionKey) ([]byte, error) { return t.walkPage(page, visit) })
	}
	return err
}

// walkPage returns the start of the next page, or nil. It needs one seek for each transcript, because a stopping node
// lists them again and again.
func (t *txn) walkPage(from []byte, visit visitor) (next []byte, err error) {
	it, err := t.batch.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{prefixTranscript + 1}})
	if err != nil {
		return nil, err
	}
	for examined, more := 0, it.First(); more && err == nil; examined++ {
		s, h, id := sessionKey(it.Key()[1:]), head{}, []byte(nil)
		if examined == listPage || t.scanned > maxBatchBytes {
			next = s.prefix(0)
			break
		}
		for more = it.SeekGE(s.prefix(kindHead)); more && sessionKey(it.Key()[1:]) == s; more = it.Next() {
			switch it.Key()[1+len(s)] {
			case kindHead:
				err = cbor.Unmarshal(it.Value(), &h)
			case kindID:
				err = errors.Join(err, cbor.Unmarshal(it.Value(), &id))
			}
		}
		if err == nil && h.Expires > milliseconds(t.now) {
			err = visit(t, s, h, string(id))
		}
	}
	return next, errors.Join(err, it.Close())
}
