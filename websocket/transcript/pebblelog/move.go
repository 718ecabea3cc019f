package pebblelog

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/transcriptmove"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// traceTime is how long a transcript that has left, or has partly arrived, keeps a new one from starting. It outlasts the handshakes
	// that another node has sent here.
	traceTime = time.Minute
	// listPage bounds the transcripts of one operation, so that appends do not wait long behind it.
	listPage = 256
)

var errMoving = errors.New("the transcript is moving to another node")

// move is the part of a head that package transcriptmove needs. The head of a transcript that has left or is arriving has expired,
// so that all other code ignores it.
type move struct {
	Count     uint64 `cbor:"1,keyasint,omitempty"`
	OfferedTo string `cbor:"2,keyasint,omitempty"`
	Arriving  bool   `cbor:"3,keyasint,omitempty"`
	// ClosedUntil is when a new transcript may replace this one, in Unix milliseconds.
	ClosedUntil uint64 `cbor:"4,keyasint,omitempty"`
}

func (h head) version() transcriptmove.Version {
	return transcriptmove.Version{Epoch: h.Epoch, Moves: h.Move.Count}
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
			if h.isWritable(t.now) || h.isMoving(t.now) && !h.Move.Arriving {
				found = append(found, transcriptmove.Copy{Version: h.version(), Key: key, InUse: m.store.inUse(key), Moving: h.isMoving(t.now)})
			}
		}
		return found, nil
	})
}

// List implements transcriptmove.Store.
func (m mover) List(ctx context.Context) (all []transcriptmove.Copy, _ error) {
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := m.store.List(ctx, cursor, listPage)
		if err != nil {
			return nil, err
		}
		if cursor = next; len(page) == 0 {
			continue
		}
		copies, err := callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) ([]transcriptmove.Copy, error) { return m.describe(t, page) })
		if err != nil {
			return nil, err
		}
		all = append(all, copies...)
	}
	return all, nil
}

func (m mover) describe(t *txn, page []transcript.Summary) (copies []transcriptmove.Copy, _ error) {
	for _, s := range page {
		h, err := t.headOf(s.Key)
		if err != nil {
			return nil, err
		}
		copies = append(copies, transcriptmove.Copy{
			Version: h.version(), Key: s.Key, InUse: m.store.inUse(s.Key), Session: s.Session, Updated: s.Updated, OfferedTo: h.Move.OfferedTo,
		})
	}
	return copies, nil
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
