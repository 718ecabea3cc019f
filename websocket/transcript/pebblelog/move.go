package pebblelog

import (
	"context"
	"iter"
	"time"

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
	updated := t.updated(h) - h.Quiet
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
				c := t.describe(key, h)
				c.InUse, c.Moving, c.Left = m.store.inUse(key), h.isMoving(t.now), left
				found = append(found, c)
			}
		}
		return found, nil
	})
}

// List implements transcriptmove.Store.
func (m mover) List(ctx context.Context) ([]transcriptmove.Copy, error) {
	var all []transcriptmove.Copy
	err := m.store.walk(ctx, func(t *txn, s sessionKey, h head, session string) error {
		c := t.describe(transcript.Key(s), h)
		c.InUse, c.Session, c.OfferedTo, c.Behind = m.store.inUse(c.Key), session, h.Move.OfferedTo, h.Copy.Behind
		all = append(all, c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func (t *txn) describe(key transcript.Key, h head) transcriptmove.Copy {
	return transcriptmove.Copy{Version: t.versionOf(h), Key: key, Newest: h.Newest, Jumps: h.Jumps}
}

// headsOf precedes the deletion of several transcripts, because each read after a range deletion is slow.
func (t *txn) headsOf(keys iter.Seq[transcript.Key]) (map[transcript.Key]head, error) {
	heads := make(map[transcript.Key]head)
	for key := range keys {
		h, err := t.headOf(key)
		if err != nil {
			return nil, err
		}
		heads[key] = h
	}
	return heads, nil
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
