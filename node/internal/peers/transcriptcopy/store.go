package transcriptcopy

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// maxLacking keeps a response within what a peer reads.
const maxLacking = 10_000

// Store has the copies of one ward.
type Store struct {
	Catalog transcript.Catalog
	Ward    string

	log      *pebblelog.Store
	target   transcriptmove.Target
	close    func()
	warnings ratelog.Limiter

	count              atomic.Int64
	countedAt, heardAt atomic.Int64 // Unix milliseconds
	// sealed means that a takeover has begun, and adopted that no copy is left.
	sealed, adopted atomic.Bool

	busy    chan struct{} // a one-slot semaphore that serializes the writes, and guards the fields below
	stream  uint64        // 0 if there is none
	pieces  []byte        // the start of a write
	lacking []transcript.Key
	removed bool
}

// exclusive calls f with the semaphore, unless the store has been removed.
func (s *Store) exclusive(ctx context.Context, f func() error) error {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if s.removed {
		return nil
	}
	return f()
}

func (s *Store) hear()            { s.heardAt.Store(time.Now().UnixMilli()) }
func (s *Store) heard() time.Time { return time.UnixMilli(s.heardAt.Load()) }
func (s *Store) quiet() bool      { return time.Since(s.heard()) >= quietTime }
func (s *Store) adopting() bool   { return s.sealed.Load() && !s.adopted.Load() }

func (s *Store) status(ctx context.Context) (m message, err error) {
	m.Held, m.Adopted = true, s.adopted.Load()
	m.State, err = s.target.State(ctx)
	return m, err
}

func (s *Store) begin(ctx context.Context, stream uint64) (m message, _ error) {
	if s.sealed.Load() { // a takeover may hold the semaphore for long
		return s.status(ctx)
	}
	err := s.exclusive(ctx, func() (err error) {
		s.stream, s.pieces, s.lacking = stream, nil, nil
		m, err = s.status(ctx)
		return err
	})
	return m, err
}

// write serves opWrite. After an error, the ward begins a new stream.
func (h *Holder) write(ctx context.Context, s *Store, m message) (response message, _ error) {
	response.Refused = true
	if s.sealed.Load() {
		return response, nil
	}
	err := s.exclusive(ctx, func() error {
		if m.Stream != s.stream || s.sealed.Load() {
			return nil
		}
		response.Refused = false
		s.hear()
		s.pieces = append(s.pieces, m.Data...)
		if m.More {
			return nil
		}
		var updates []transcriptmove.Update
		err := cbor.Unmarshal(s.pieces, &updates)
		s.pieces = nil
		used := h.usedPercent()
		if err == nil && len(updates) > 0 {
			err = s.apply(ctx, updates, used < 100)
		}
		n := min(len(s.lacking), maxLacking)
		response.Lacking, s.lacking = s.lacking[:n:n], s.lacking[n:]
		response.Full = used >= fullPercent
		return err
	})
	return response, err
}

func (s *Store) apply(ctx context.Context, updates []transcriptmove.Update, room bool) error {
	// The write goes on if the ward gives up, so its result must count.
	lacking, added, err := s.target.Apply(context.WithoutCancel(ctx), updates, room)
	s.lacking = append(s.lacking, lacking...)
	s.count.Add(int64(added))
	return err
}

// list returns the copies, and corrects their count.
func (s *Store) list(ctx context.Context) ([]transcriptmove.Copy, error) {
	s.countedAt.Store(time.Now().UnixMilli())
	before := s.count.Load()
	copies, err := s.target.List(ctx)
	if err == nil {
		s.count.Add(int64(len(copies)) - before)
	}
	return copies, err
}

// hasTraces also returns true after an error.
func (s *Store) hasTraces(ctx context.Context) bool {
	if !s.log.Source().Exists() {
		return false
	}
	for from := new(transcript.Key); from != nil; {
		page, next, err := s.target.Superseded(ctx, *from)
		if err != nil || len(page) > 0 {
			return true
		}
		from = next
	}
	return false
}

// Delete deletes a copy, and reports whether there was one. After a takeover, the ward then deletes the original too.
func (s *Store) Delete(ctx context.Context, key transcript.Key) (found bool, _ error) {
	err := s.exclusive(ctx, func() error {
		summary, err := s.Catalog.Stat(ctx, key)
		if found = summary.Epoch != 0; err != nil || !found {
			return err
		}
		s.lacking = append(s.lacking, key) // a running ward may have started the session again
		return s.Remove(ctx, []transcript.Key{key}, true)
	})
	return found, err
}

// Export is transcriptmove.Target.Export, for Holder.Adopt.
func (s *Store) Export(
	ctx context.Context, node string, list []transcriptmove.Position,
) ([]transcriptmove.Part, []transcriptmove.Position, error) {
	return s.target.Export(ctx, node, list)
}

// Remove is transcriptmove.Target.Remove, for Holder.Adopt.
func (s *Store) Remove(ctx context.Context, keys []transcript.Key, superseded bool) error {
	n, err := s.target.Remove(ctx, keys, superseded)
	s.count.Add(int64(-n))
	return err
}
