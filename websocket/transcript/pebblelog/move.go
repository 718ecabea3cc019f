package pebblelog

import (
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	// closedTime is how long a transcript that has left, or has partly arrived, keeps a new one from starting. It outlasts the handshakes
	// that another node has sent here.
	closedTime = time.Minute
	// listPage bounds the transcripts of one operation, so that appends do not wait long behind it.
	listPage = 256
)

// move is the part of a head that package transcriptmove needs. The head of a transcript that has left or is arriving has expired,
// so that all other code ignores it.
type move struct {
	Count     uint64 `cbor:"1,keyasint,omitempty"`
	OfferedTo string `cbor:"2,keyasint,omitempty"`
	Arriving  bool   `cbor:"3,keyasint,omitempty"`
	// ClosedUntil is when a new transcript may replace this one, in Unix milliseconds.
	ClosedUntil uint64 `cbor:"4,keyasint,omitempty"`
	// LeftUntil is until when the store remembers a transcript that has left, so that its session is not taken for a new one.
	LeftUntil uint64 `cbor:"5,keyasint,omitempty"`
}

func (t *txn) versionOf(h head) transcriptmove.Version {
	updated := int64(h.Expires) - h.Renewed - h.Quiet - t.retention.TTL.Milliseconds()
	return transcriptmove.Version{Epoch: h.Epoch, Moves: h.Move.Count, Updated: updated, HasMessages: h.Newest > h.Markers}
}

func (h head) isMoving(now time.Time) bool { return h.Move.ClosedUntil > milliseconds(now) }

func (h head) isWritable(now time.Time) bool {
	return h.Expires > milliseconds(now) && h.Move.OfferedTo == ""
}

// Mover returns the operations with which a node moves transcripts to its peers. Other programs cannot use them.
func (s *Store) Mover() transcriptmove.Store { return mover{s} }

type mover struct{ store *Store }

// Find implements transcriptmove.Store.
func (m mover) Find(ctx context.Context, keys []transcript.Key) ([]transcriptmove.Copy, error) {
	if m.store.unused() {
		return nil, nil
	}
	return callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (found []transcriptmove.Copy, _ error) {
		for _, key := range keys {
			h, err := t.headOf(key)
			if err != nil {
				return nil, err
			}
			left := h.Move.LeftUntil > milliseconds(t.now)
			if left || h.isWritable(t.now) || h.isMoving(t.now) && !h.Move.Arriving {
				found = append(found, transcriptmove.Copy{
					Version: t.versionOf(h), Key: key, InUse: m.store.inUse(key), Moving: h.isMoving(t.now), Left: left,
				})
			}
		}
		return found, nil
	})
}

// List implements transcriptmove.Store.
func (m mover) List(ctx context.Context) (all []transcriptmove.Copy, _ error) {
	if m.store.unused() {
		return nil, nil
	}
	for from := []byte{prefixTranscript}; from != nil; {
		page, err := callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (copyPage, error) { return m.listFrom(t, from) })
		if err != nil {
			return nil, err
		}
		all, from = append(all, page.copies...), page.next
	}
	return all, nil
}

type copyPage struct {
	copies []transcriptmove.Copy
	next   []byte // nil at the end
}

// listFrom needs one seek for each transcript, because a stopping node lists them again and again.
func (m mover) listFrom(t *txn, from []byte) (page copyPage, err error) {
	it, err := t.batch.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{prefixTranscript + 1}})
	if err != nil {
		return page, err
	}
	for examined, more := 0, it.First(); more && err == nil; examined++ {
		s, h, id := sessionKey(it.Key()[1:]), head{}, []byte(nil)
		if examined == listPage {
			page.next = s.prefix(0)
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
		if key := transcript.Key(s); h.Expires > milliseconds(t.now) {
			page.copies = append(page.copies, transcriptmove.Copy{
				Version: t.versionOf(h), Key: key, InUse: m.store.inUse(key), Session: string(id), OfferedTo: h.Move.OfferedTo,
			})
		}
	}
	return page, errors.Join(err, it.Close())
}

func (t *txn) headOf(key transcript.Key) (h head, _ error) {
	err := t.get(sessionKey(key).prefix(kindHead), &h)
	return h, err
}

// inUse reports whether a session watches a transcript, which it does from before Open until its last Append.
func (s *Store) inUse(key transcript.Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watchers[key]) > 0
}
