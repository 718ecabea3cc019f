package pebblelog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// txn is one batch of operations. Each operation sees the changes of those before it.
type txn struct {
	db        *database
	batch     *pebble.Batch
	retention transcript.Retention
	now       time.Time
	sweepAt   uint64 // when the first transcript that was started expires, or 0
	deleted   bool   // entries were deleted, so a purge will be needed
	scanned   int    // bytes
	encoded   bytes.Buffer
	additions []func(*transcriptmove.Update) error // see emit
}

// get decodes the value of key into v, and leaves v alone if there is none.
func (t *txn) get(key []byte, v any) error {
	if t.db.cache.get(key, v) {
		return nil
	}
	value, closer, err := t.batch.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(cbor.Unmarshal(value, v), closer.Close())
}

func (t *txn) set(key []byte, v any) error {
	t.encoded.Reset()
	if err := cbor.MarshalToBuffer(v, &t.encoded); err != nil {
		return err
	}
	t.db.cache.set(key, v)
	return t.batch.Set(key, t.encoded.Bytes(), nil)
}

// scan visits the keys in [from, to) until visit returns false or an error.
func (t *txn) scan(from, to []byte, visit func(key, value []byte) (bool, error)) error {
	it, err := t.batch.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return err
	}
	for more := it.First(); more; {
		t.scanned += len(it.Key()) + len(it.Value())
		more, err = visit(it.Key(), it.Value())
		more = more && err == nil && it.Next()
	}
	return errors.Join(err, it.Close())
}

// ids visits every retained ID of a session.
func (t *txn) ids(s sessionKey, visit func(id []byte, c command) error) error {
	return t.idsBefore(s, s.prefix(kindCommand+1), visit)
}

func (t *txn) idsBefore(s sessionKey, end []byte, visit func(id []byte, c command) error) error {
	prefix := s.prefix(kindCommand)
	return t.scan(prefix, end, func(key, value []byte) (bool, error) {
		var c command
		if err := cbor.Unmarshal(value, &c); err != nil {
			return false, err
		}
		return true, visit(key[len(prefix):], c)
	})
}

// unsettled returns the claimed and the queued commands, in order.
func (t *txn) unsettled(s sessionKey, h head) (claimed, queued []transcript.Command, err error) {
	err = t.idsBefore(s, s.command(uniqueMark), func(id []byte, c command) error {
		list := &claimed
		if h.isQueued(c.Seq) {
			list = &queued
		}
		if !c.Settled {
			*list = append(*list, transcript.Command{Cursor: h.bounds().At(c.Seq), MessageID: string(id)})
		}
		return nil
	})
	inOrder := func(a, b transcript.Command) int { return cmp.Compare(a.Cursor.Seq, b.Cursor.Seq) }
	slices.SortFunc(claimed, inOrder)
	slices.SortFunc(queued, inOrder)
	return claimed, queued, err
}

// current returns the head of a transcript. It starts a new one if there is none, or if it has expired or lost seen.
func (t *txn) current(s sessionKey, session string, seen protocol.Cursor, markLoss bool) (head, error) {
	var old head
	if err := t.get(s.prefix(kindHead), &old); err != nil {
		return old, err
	}
	if old.isMoving(t.now) {
		return old, transcriptmove.ErrMoving
	}
	if old.isWritable(t.now) && seen.Compare(old.bounds().At(old.Newest)) <= 0 {
		return old, nil
	}
	h := head{Epoch: max(milliseconds(t.now), old.Epoch+1, seen.Epoch+1), Oldest: 1, Expires: t.expires(), History: t.db.history}
	if old.Move.OfferedTo != "" && old.Expires > milliseconds(t.now) && seen.IsZero() {
		return t.takeBack(s, old, h.Epoch)
	}
	var err error
	if old.Epoch != 0 {
		err = t.remove(s, old)
	}
	id := []byte(session) // an ID need not be UTF-8
	err = errors.Join(err, t.expireAt(s, h.Expires), t.set(s.prefix(kindID), id), t.index(s, &h, session))
	if old.Expires > milliseconds(t.now) && markLoss {
		marker := transcript.Marker(protocol.Envelope{Reason: protocol.ReasonTranscriptLost}, t.now)
		h.Newest, h.Connections, h.Live = 1, old.Connections, old.Live
		err = errors.Join(err, t.set(s.entry(1), (*entry)(&marker)))
	}
	err = errors.Join(err, t.set(s.prefix(kindHead), &h))
	t.db.cache.resetIDs(s)
	return h, err
}

func (t *txn) expires() uint64 { return milliseconds(t.now.Add(t.retention.TTL)) }

// expireAt adds a transcript to the expiry index.
func (t *txn) expireAt(s sessionKey, at uint64) error {
	t.sweepAt = min(cmp.Or(t.sweepAt, at), at)
	return t.batch.Set(s.expiry(at), nil, nil)
}

func (t *txn) open(s sessionKey, session string) (transcript.State, error) {
	h, err := t.current(s, session, protocol.Cursor{}, false)
	if err != nil || h.Unsettled == 0 {
		return transcript.State{Bounds: h.bounds(), Connections: h.Connections}, err
	}
	claimed, queued, err := t.unsettled(s, h)
	return transcript.State{Bounds: h.bounds(), Queued: len(queued), Unanswered: claimed, Connections: h.Connections}, err
}

func (t *txn) read(s sessionKey, after protocol.Cursor, limit int) (page transcript.Page, err error) {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Expires <= milliseconds(t.now) {
		return page, err
	}
	page.Bounds, page.Connections = h.bounds(), h.Connections
	page.Live = slices.Collect(strings.FieldsSeq(h.Live))
	if after.Epoch != h.Epoch || after.Seq >= h.Newest {
		return page, nil
	}
	size := 0
	err = t.scan(s.entry(max(after.Seq+1, h.Oldest)), s.entry(h.Newest+1), func(key, value []byte) (bool, error) {
		e := entry{Cursor: page.At(binary.BigEndian.Uint64(key[len(key)-8:]))}
		err := cbor.Unmarshal(value, &e)
		page.Entries = append(page.Entries, transcript.Entry(e))
		size += len(e.Payload)
		return len(page.Entries) < limit && size < transcript.PageBytes, err
	})
	return page, err
}

// sweepLimit is how many sessions one sweep looks at, so that appends do not wait long behind it.
const sweepLimit = 256

// sweep removes expired transcripts and returns when the next sweep is due; zero if no transcript is left.
// Appends do not update the expiry index: a transcript that was extended is indexed again here.
func (t *txn) sweep() (next time.Time, removed bool, err error) {
	now, seen := milliseconds(t.now), 0
	dueAt := func(ms uint64) {
		at := time.UnixMilli(int64(max(ms, milliseconds(t.now.Add(sweepPause)))))
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	err = t.scan([]byte{prefixExpiry}, []byte{prefixExpiry + 1}, func(key, _ []byte) (bool, error) {
		if at := binary.BigEndian.Uint64(key[1:]); at > now {
			dueAt(at)
			return false, nil
		}
		if seen++; seen > sweepLimit {
			next = t.now
			return false, nil
		}
		s, h := sessionKey(key[9:]), head{}
		if err := errors.Join(t.get(s.prefix(kindHead), &h), t.batch.Delete(key, nil)); err != nil {
			return false, err
		}
		if until := max(h.Expires, h.Move.ClosedUntil, h.Move.LeftUntil); until > now {
			dueAt(until)
			return true, t.batch.Set(s.expiry(until), nil, nil)
		}
		removed = true
		return true, t.remove(s, h)
	})
	return next, removed, err
}
