package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// offerBytes is the size at which an offer stops reading.
const offerBytes = 1 << 20

// offer is one call of Offer.
type offer struct {
	to    string
	parts []transcriptmove.Part
	rest  []transcriptmove.Position
	bytes int
}

// Offer implements transcriptmove.Store.
func (m mover) Offer(ctx context.Context, to string, list []transcriptmove.Position) ([]transcriptmove.Part, []transcriptmove.Position, error) {
	o, err := callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (o offer, err error) {
		o = offer{to: to, rest: list}
		for err == nil && len(o.rest) > 0 && len(o.parts) < listPage && o.bytes < offerBytes {
			next := o.rest[0]
			o.rest = o.rest[1:]
			err = o.add(t, next, m.store.inUse(next.Key))
		}
		return o, err
	})
	return o.parts, o.rest, err
}

// add marks one transcript, and reads as much of it as fits.
func (o *offer) add(t *txn, at transcriptmove.Position, inUse bool) error {
	h, err := t.headOf(at.Key)
	first, offered := at.From == nil, h.Move.OfferedTo == o.to
	free := first && !inUse && h.isWritable(t.now)
	if err != nil || !free && !offered {
		return err
	}
	s, sent := sessionKey(at.Key), h
	sent.Move = move{Count: h.Move.Count + 1}
	part := transcriptmove.Part{Version: t.versionOf(sent), Key: at.Key, First: first, Repeated: first && offered}
	if first {
		at.From = s.prefix(0)
	}
	next, err := o.read(t, &part, at.From)
	if next != nil {
		o.rest = slices.Concat([]transcriptmove.Position{{Key: at.Key, From: next}}, o.rest)
	} else if err == nil {
		part.Head, err = cbor.Marshal(&sent)
	}
	o.parts = append(o.parts, part)
	h.Move.OfferedTo, h.Move.ClosedUntil = o.to, milliseconds(t.now.Add(transcriptmove.AbsenceLimit))
	return errors.Join(err, t.set(s.prefix(kindHead), &h))
}

// read fills a part with the records from a key on. It returns the first key that did not fit, or nil.
func (o *offer) read(t *txn, part *transcriptmove.Part, from []byte) (next []byte, err error) {
	s := sessionKey(part.Key)
	err = t.scan(from, s.prefix(0xff), func(key, value []byte) (bool, error) {
		if o.bytes >= offerBytes {
			next = bytes.Clone(key)
			return false, nil
		}
		if within := key[1+len(s):]; within[0] != kindHead {
			part.Records = append(part.Records, [2][]byte{bytes.Clone(within), bytes.Clone(value)})
			o.bytes += len(key) + len(value)
		}
		return true, nil
	})
	return next, err
}

// Settle implements transcriptmove.Store.
func (m mover) Settle(ctx context.Context, stored map[transcript.Key]bool) error {
	_, err := callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (_ struct{}, err error) {
		heads := make(map[transcript.Key]head) // all are read first, because each read after a range deletion is slow
		for key := range stored {
			if heads[key], err = t.headOf(key); err != nil {
				return struct{}{}, err
			}
		}
		for key, h := range heads {
			err = errors.Join(err, t.endOffer(sessionKey(key), h, stored[key]))
		}
		return struct{}{}, err
	})
	return err
}

func (t *txn) endOffer(s sessionKey, h head, stored bool) error {
	switch {
	case h.Move.OfferedTo == "":
		return nil
	case stored:
		return t.leave(s, h)
	}
	h.Move = move{Count: h.Move.Count + 2} // above the offer, in case a delayed request still delivers that
	return t.set(s.prefix(kindHead), &h)
}

// leave replaces a transcript with the trace of one that has left.
func (t *txn) leave(s sessionKey, h head) error {
	left := move{Count: h.Move.Count, ClosedUntil: milliseconds(t.now.Add(closedTime)), LeftUntil: t.expires()}
	return errors.Join(t.remove(s, h), t.set(s.prefix(kindHead), &head{Epoch: h.Epoch, Move: left}))
}

// takeBack opens a transcript whose receiver has never responded, because this may be its only copy. The receiver may
// also have continued it, so it gets a new epoch and a loss marker.
func (t *txn) takeBack(s sessionKey, h head, epoch uint64) (head, error) {
	h.Epoch, h.Move, h.Jumps, h.History = epoch, move{}, "", t.db.history
	marker := transcript.Marker(protocol.Envelope{Reason: protocol.ReasonTranscriptLost}, t.now)
	was := h.Expires
	_, err := t.record(s, &h, &marker, false)
	err = errors.Join(err, t.extend(s, &h, was), t.set(s.prefix(kindHead), &h))
	return h, err
}
