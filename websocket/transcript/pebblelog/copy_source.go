package pebblelog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Source returns the operations with which Config.Follower brings its copies up to date. Other programs cannot use
// them.
func (s *Store) Source() transcriptmove.Source { return source{s} }

type source struct{ store *Store }

// Exists implements transcriptmove.Source.
func (src source) Exists() bool { return !src.store.unused() }

// Includes implements transcriptmove.Source.
func (src source) Includes(ctx context.Context, stamp transcriptmove.Stamp) (bool, error) {
	if stamp.Commits == 0 || src.store.unused() {
		return stamp.Commits == 0, nil
	}
	return callKey(ctx, src.store, sessionKey{}, func(t *txn, _ sessionKey) (bool, error) {
		commits, err := valueOf(t.batch, commitsKey(stamp.History))
		return len(commits) == 8 && binary.BigEndian.Uint64(commits) >= stamp.Commits, err
	})
}

// Audit implements transcriptmove.Source.
func (src source) Audit(ctx context.Context, from transcript.Key) (*transcript.Key, error) {
	return emit(ctx, src.store, func(t *txn, u *transcriptmove.Update) (_ *transcript.Key, err error) {
		u.Audit = &transcriptmove.Audit{From: from, Digests: make(map[transcript.Key]uint64)}
		u.Audit.To, err = t.heads(from, func(s sessionKey, encoded []byte) error {
			if digest := digestOf(encoded); digest != 0 {
				u.Audit.Digests[transcript.Key(s)] = digest
			}
			return nil
		})
		return u.Audit.To, err
	})
}

// Resend implements transcriptmove.Source.
func (src source) Resend(ctx context.Context, list []transcriptmove.Position) ([]transcriptmove.Position, error) {
	return emit(ctx, src.store, func(t *txn, u *transcriptmove.Update) ([]transcriptmove.Position, error) {
		o := offer{rest: list}
		err := o.fill(func(at transcriptmove.Position) error {
			d, err := o.resend(t, at)
			u.Deltas = append(u.Deltas, d)
			return err
		})
		return o.rest, err
	})
}

func (o *offer) resend(t *txn, at transcriptmove.Position) (transcriptmove.Delta, error) {
	d := transcriptmove.Delta{Key: at.Key}
	encoded, err := valueOf(t.batch, sessionKey(at.Key).prefix(kindHead))
	digest := digestOf(encoded)
	if err != nil || digest == 0 {
		return d, err
	}
	if at.From != nil {
		d.Base = digest
	}
	part := transcriptmove.Part{Key: at.Key}
	complete, err := o.read(t, &part, at.From)
	for _, record := range part.Records {
		d.Writes = append(d.Writes, transcriptmove.Write{Key: record[0], Value: record[1]})
	}
	d.Head, d.Partial, d.Completes = encoded, at.From == nil && !complete, complete
	return d, err
}

// emit lets add extend the Update of a batch. It runs after all operations of the batch, so it reads what their Deltas
// lead to.
func emit[T any](ctx context.Context, s *Store, add func(*txn, *transcriptmove.Update) (T, error)) (none T, _ error) {
	result, err := callKey(ctx, s, sessionKey{}, func(t *txn, _ sessionKey) (*T, error) {
		result := new(T)
		t.additions = append(t.additions, func(u *transcriptmove.Update) (err error) {
			*result, err = add(t, u)
			return err
		})
		return result, nil
	})
	if err != nil {
		return none, err
	}
	return *result, nil
}

// update returns what the batch changes, or nil if no copy needs it. It adds the Update's stamp to the batch.
func (t *txn) update(follower transcriptmove.Follower) (*transcriptmove.Update, error) {
	if follower == nil || (len(t.additions) == 0 && (t.batch.Empty() || !follower.Following())) {
		return nil, nil //nolint:nilnil // no update
	}
	deltas, err := t.deltas()
	if err != nil || len(deltas)+len(t.additions) == 0 {
		return nil, err
	}
	t.db.commits++
	stamp := transcriptmove.Stamp{History: t.db.history, Commits: t.db.commits}
	u := &transcriptmove.Update{Stamp: stamp, Deltas: deltas}
	for _, add := range t.additions {
		err = errors.Join(err, add(u))
	}
	commits := binary.BigEndian.AppendUint64(nil, stamp.Commits)
	return u, errors.Join(err, t.batch.Set(commitsKey(stamp.History), commits, nil))
}

// deltas sorts the writes of the batch by transcript. It omits the indexes, which a Target derives from the heads.
func (t *txn) deltas() (all []transcriptmove.Delta, _ error) {
	const within = 1 + len(sessionKey{})
	index := make(map[sessionKey]int)
	for writes := t.batch.Reader(); ; {
		kind, key, value, ok, err := writes.Next()
		if !ok {
			return all, err
		}
		if key[0] != prefixTranscript {
			continue
		}
		s := sessionKey(key[1:])
		if _, known := index[s]; !known {
			before, err := valueOf(t.db, s.prefix(kindHead))
			if err != nil {
				return nil, err
			}
			index[s] = len(all)
			all = append(all, transcriptmove.Delta{Key: transcript.Key(s), Base: digestOf(before)})
		}
		d := &all[index[s]]
		w := transcriptmove.Write{Key: bytes.Clone(key[within:])}
		switch {
		case key[within] == 0: // see txn.remove
			*d = transcriptmove.Delta{Key: d.Key}
			continue
		case key[within] == kindHead:
			d.Head = bytes.Clone(value)
			continue
		case kind == pebble.InternalKeyKindSet:
			w.Value = bytes.Clone(value)
		case kind == pebble.InternalKeyKindRangeDelete:
			w.Kind, w.Value = transcriptmove.DeleteRange, bytes.Clone(value[within:])
		default:
			w.Kind = transcriptmove.Delete
		}
		d.Writes = append(d.Writes, w)
	}
}

// digestOf returns the digest of an encoded head. It is 0 if the transcript has no other records, and so needs no copy.
func digestOf(encoded []byte) uint64 {
	var h struct {
		Expires uint64 `cbor:"5,keyasint"`
		Move    move   `cbor:"12,keyasint"`
	}
	if cbor.Unmarshal(encoded, &h) != nil || (h.Expires == 0 && !h.Move.Arriving) {
		return 0
	}
	return xxhash.Sum64(encoded) | 1
}

// valueOf returns the value of a key, or nil.
func valueOf(r pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return slices.Clone(value), closer.Close()
}

// heads visits a page of the heads from a key on, including the expired ones. It returns the start of the next page, or
// nil.
func (t *txn) heads(
	from transcript.Key, visit func(s sessionKey, encoded []byte) error,
) (next *transcript.Key, err error) {
	it, err := t.batch.NewIter(&pebble.IterOptions{
		LowerBound: sessionKey(from).prefix(0), UpperBound: []byte{prefixTranscript + 1},
	})
	if err != nil {
		return nil, err
	}
	for examined, more := 0, it.First(); more && err == nil; examined++ {
		s := sessionKey(it.Key()[1:])
		if examined == listPage {
			next = new(transcript.Key(s))
			break
		}
		if key := s.prefix(kindHead); it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			err = visit(s, it.Value())
		}
		more = it.SeekGE(s.prefix(0xff))
	}
	return next, errors.Join(err, it.Close())
}
