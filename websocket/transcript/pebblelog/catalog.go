package pebblelog

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// List implements transcript.Catalog. It lists in the order of the keys, and its cursor is the last key that it examined.
func (s *Store) List(ctx context.Context, cursor string, limit int) (page []transcript.Summary, next string, err error) {
	from := []byte{prefixTranscript}
	if cursor != "" {
		after, err := transcript.ParseKey(cursor)
		if err != nil {
			return nil, "", transcript.ErrListCursor
		}
		from = sessionKey(after).prefix(0xff)
	}
	if s.unused() {
		return nil, "", nil
	}
	found, err := callKey(ctx, s, sessionKey{}, func(t *txn, _ sessionKey) (listing, error) { return t.list(from, limit) })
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

// saveID records the session's ID unless the transcript has it.
func (t *txn) saveID(s sessionKey, session string) error {
	var saved []byte
	if err := t.get(s.prefix(kindID), &saved); err != nil || saved != nil {
		return err
	}
	return t.set(s.prefix(kindID), []byte(session)) // bytes, because an ID need not be UTF-8
}

func (t *txn) stat(s sessionKey) (transcript.Summary, error) {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Expires <= milliseconds(t.now) {
		return transcript.Summary{}, err
	}
	var id []byte
	err := t.get(s.prefix(kindID), &id)
	expires := time.UnixMilli(int64(h.Expires))
	updated := expires.Add(-t.retention.TTL - time.Duration(h.Renewed)*time.Millisecond)
	return transcript.Summary{
		Bounds: h.bounds(), Key: transcript.Key(s), Session: string(id), Updated: updated, Expires: expires,
	}, err
}

type listing struct {
	page []transcript.Summary
	next string
}

// list examines up to limit transcripts. It seeks from one to the next, so their lengths do not matter.
func (t *txn) list(from []byte, limit int) (found listing, err error) {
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
		summary, err := t.stat(s)
		if err != nil {
			return found, err
		}
		if summary.Epoch != 0 {
			found.page = append(found.page, summary)
		}
	}
	return found, nil
}
