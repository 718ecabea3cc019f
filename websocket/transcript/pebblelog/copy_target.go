package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// copyState is the part of a head that only a copy has. The head of a partial or superseded copy has expired, so that
// all other code ignores it.
type copyState struct {
	// Digest is that of the original's head.
	Digest uint64 `cbor:"1,keyasint,omitempty"`
	// Behind means that the original has had changes that the copy lacks.
	Behind     bool `cbor:"2,keyasint,omitempty"`
	Partial    bool `cbor:"3,keyasint,omitempty"`
	Superseded bool `cbor:"4,keyasint,omitempty"`
}

// Target returns the operations of a store that holds the copies of another. Such a store must get no other writes.
func (s *Store) Target() transcriptmove.Target { return target{mover{s}} }

type target struct{ mover }

// State implements transcriptmove.Target.
func (c target) State(ctx context.Context) (transcriptmove.TargetState, error) {
	if c.store.unused() {
		return transcriptmove.TargetState{}, nil
	}
	return callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (transcriptmove.TargetState, error) {
		return t.targetState()
	})
}

func (t *txn) targetState() (state transcriptmove.TargetState, _ error) {
	encoded, err := valueOf(t.batch, []byte{keyTargetState})
	if encoded != nil && err == nil {
		err = cbor.Unmarshal(encoded, &state)
	}
	return state, err
}

func (t *txn) setTargetState(state transcriptmove.TargetState) error {
	encoded, err := cbor.Marshal(state)
	return errors.Join(err, t.batch.Set([]byte{keyTargetState}, encoded, nil))
}

// Seal implements transcriptmove.Target.
func (c target) Seal(ctx context.Context) error {
	_, err := callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (struct{}, error) {
		state, err := t.targetState()
		state.Sealed = true
		return struct{}{}, errors.Join(err, t.setTargetState(state))
	})
	return err
}

// application is one call of Apply.
type application struct {
	*txn
	room    bool
	lacking map[transcript.Key]bool
	added   int
}

// Apply implements transcriptmove.Target.
func (c target) Apply(ctx context.Context, updates []transcriptmove.Update, room bool) ([]transcript.Key, int, error) {
	a, err := callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (a application, err error) {
		a = application{txn: t, room: room, lacking: make(map[transcript.Key]bool)}
		for _, u := range updates {
			for i := range u.Deltas {
				err = errors.Join(err, a.apply(&u.Deltas[i]))
			}
			if u.Audit != nil {
				err = errors.Join(err, a.audit(u.Audit))
			}
			err = errors.Join(err, t.setTargetState(transcriptmove.TargetState{Stamp: u.Stamp}))
		}
		return a, err
	})
	return slices.Collect(maps.Keys(a.lacking)), a.added, err
}

func (a *application) apply(d *transcriptmove.Delta) error {
	s, digest := sessionKey(d.Key), digestOf(d.Head)
	old, err := a.headOf(d.Key)
	switch {
	case err != nil:
		return err
	case digest == 0 && d.Base == 0:
		delete(a.lacking, d.Key)
		return a.discard(s, old)
	case digest == 0, !a.room:
		a.lacking[d.Key] = true
		return a.discard(s, old)
	case d.Base == 0:
		delete(a.lacking, d.Key)
		err = a.discard(s, old)
		old = head{}
	case d.Base != old.Copy.Digest || old.Copy.Behind:
		return a.fallBehind(s, old)
	}
	stored := func(within []byte) []byte { return slices.Concat([]byte{prefixTranscript}, s[:], within) }
	for _, w := range d.Writes {
		switch w.Kind {
		case transcriptmove.Set:
			err = errors.Join(err, a.batch.Set(stored(w.Key), w.Value, nil))
		case transcriptmove.Delete:
			err = errors.Join(err, a.batch.Delete(stored(w.Key), nil))
		case transcriptmove.DeleteRange:
			a.deleted = true
			err = errors.Join(err, a.batch.DeleteRange(stored(w.Key), stored(w.Value), nil))
		}
	}
	return errors.Join(err, a.setHead(s, old, d, digest))
}

// setHead stores the head of a Delta, and indexes it.
func (a *application) setHead(s sessionKey, old head, d *transcriptmove.Delta, digest uint64) error {
	var h head
	err := cbor.Unmarshal(d.Head, &h)
	h.Copy = copyState{Digest: digest, Partial: d.Partial || (old.Copy.Partial && !d.Completes)}
	h.Move, h.User = move{Count: h.Move.Count}, old.User // an offer binds only the original
	if h.Copy.Partial {
		h.Expires = 0
	}
	if h.Expires == 0 {
		h.Move.Arriving, h.Move.ClosedUntil = true, milliseconds(a.now.Add(closedTime))
	} else if h.User == 0 {
		err = errors.Join(err, a.indexStored(s, &h))
	}
	if until := max(h.Expires, h.Move.ClosedUntil); old.Epoch == 0 || until < old.Expires {
		err = errors.Join(err, a.expireAt(s, until))
	}
	a.added += a.count(h) - a.count(old)
	return errors.Join(err, a.set(s.prefix(kindHead), &h))
}

// count returns 1 for a usable copy, and otherwise 0.
func (t *txn) count(h head) int {
	if h.isWritable(t.now) {
		return 1
	}
	return 0
}

func (a *application) discard(s sessionKey, h head) error {
	if h.Epoch == 0 {
		return nil
	}
	a.added -= a.count(h)
	return a.remove(s, h)
}

// fallBehind keeps an outdated copy until it is replaced, because it is better than none.
func (a *application) fallBehind(s sessionKey, h head) error {
	a.lacking[transcript.Key(s)] = true
	if h.Epoch == 0 || h.Copy.Behind {
		return nil
	}
	h.Copy.Behind = true
	return a.set(s.prefix(kindHead), &h)
}

func (a *application) audit(audit *transcriptmove.Audit) (err error) {
	inRange := func(key transcript.Key) bool { return audit.To == nil || bytes.Compare(key[:], audit.To[:]) < 0 }
	heads := make(map[transcript.Key]head) // all are read first, because each read after a range deletion is slow
	for from := &audit.From; from != nil && inRange(*from) && err == nil; {
		from, err = a.heads(*from, func(s sessionKey, encoded []byte) error {
			var h head
			err := cbor.Unmarshal(encoded, &h)
			if inRange(transcript.Key(s)) {
				heads[transcript.Key(s)] = h
			}
			return err
		})
	}
	for key, digest := range audit.Digests {
		if h := heads[key]; h.Copy != (copyState{Digest: digest}) {
			err = errors.Join(err, a.fallBehind(sessionKey(key), h))
		}
		delete(heads, key)
	}
	for key, h := range heads {
		err = errors.Join(err, a.discard(sessionKey(key), h))
	}
	return err
}

// Evict implements transcriptmove.Target.
func (c target) Evict(ctx context.Context, percent int64) (evicted []transcript.Key, _ error) {
	all, err := c.store.Weigh(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b transcript.Usage) int { return cmp.Compare(a.Updated, b.Updated) })
	for excess := transcript.TotalBytes(all) * percent / 100; excess > 0 && len(all) > 0; all = all[1:] {
		evicted = append(evicted, all[0].Key)
		excess -= all[0].Bytes + all[0].Overhead
	}
	for keys := range slices.Chunk(evicted, listPage) {
		if _, err := c.Remove(ctx, keys, false); err != nil {
			return evicted, err
		}
	}
	_, err = c.store.purgeNow(ctx)
	return evicted, err
}

// Export implements transcriptmove.Target.
func (c target) Export(
	ctx context.Context, node string, list []transcriptmove.Position,
) ([]transcriptmove.Part, []transcriptmove.Position, error) {
	o, err := callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (o offer, err error) {
		o.rest = list
		err = o.fill(func(at transcriptmove.Position) error {
			h, err := t.headOf(at.Key)
			if err != nil || !h.isWritable(t.now) {
				return err
			}
			h.Move, h.Copy = move{Count: t.versionOf(h).TakenBy(node).Moves}, copyState{}
			return o.addPart(t, at, h, false)
		})
		return o, err
	})
	return o.parts, o.rest, err
}

// Remove implements transcriptmove.Target.
func (c target) Remove(ctx context.Context, keys []transcript.Key, superseded bool) (int, error) {
	return callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (removed int, _ error) {
		heads, err := t.headsOf(slices.Values(keys))
		for key, h := range heads {
			if !h.isWritable(t.now) {
				continue
			}
			removed++
			s := sessionKey(key)
			err = errors.Join(err, t.remove(s, h))
			if superseded {
				err = errors.Join(err, t.set(s.prefix(kindHead), &head{
					Epoch: h.Epoch, Oldest: h.Oldest, Newest: h.Newest, Jumps: h.Jumps,
					Move: move{Count: h.Move.Count, LeftUntil: h.Expires}, Copy: copyState{Superseded: true},
				}))
			}
		}
		return removed, err
	})
}

// Superseded implements transcriptmove.Target.
func (c target) Superseded(ctx context.Context, from transcript.Key) ([]transcriptmove.Copy, *transcript.Key, error) {
	type traces struct {
		page []transcriptmove.Copy
		next *transcript.Key
	}
	found, err := callKey(ctx, c.store, sessionKey{}, func(t *txn, _ sessionKey) (found traces, err error) {
		found.next, err = t.heads(from, func(s sessionKey, encoded []byte) error {
			var h head
			err := cbor.Unmarshal(encoded, &h)
			if h.Copy.Superseded {
				found.page = append(found.page, t.describe(transcript.Key(s), h))
			}
			return err
		})
		return found, err
	})
	return found.page, found.next, err
}
