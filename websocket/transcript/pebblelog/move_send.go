package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"maps"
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
		err = o.fill(func(at transcriptmove.Position) error { return o.add(t, at, m.store.inUse(at.Key)) })
		return o, err
	})
	return o.parts, o.rest, err
}

// fill passes the first transcripts of o.rest to add, until the offer is full.
func (o *offer) fill(add func(transcriptmove.Position) error) (err error) {
	for n := 0; err == nil && len(o.rest) > 0 && n < listPage && o.bytes < offerBytes; n++ {
		next := o.rest[0]
		o.rest = o.rest[1:]
		err = add(next)
	}
	return err
}

// add marks one transcript, and reads as much of it as fits.
func (o *offer) add(t *txn, at transcriptmove.Position, inUse bool) error {
	h, err := t.headOf(at.Key)
	first, offered := at.From == nil, h.Move.OfferedTo == o.to
	free := first && !inUse && h.isWritable(t.now)
	if err != nil || !free && !offered {
		return err
	}
	sent := h
	sent.Move = move{Count: h.Move.Count + 1}
	err = o.addPart(t, at, sent, first && offered)
	h.Move.OfferedTo, h.Move.ClosedUntil = o.to, milliseconds(t.now.Add(transcriptmove.AbsenceLimit))
	return errors.Join(err, t.set(sessionKey(at.Key).prefix(kindHead), &h))
}

// addPart reads as much of a transcript as fits. sent is the head that the receiver gets.
func (o *offer) addPart(t *txn, at transcriptmove.Position, sent head, repeated bool) error {
	part := transcriptmove.Part{Version: t.versionOf(sent), Key: at.Key, First: at.From == nil, Repeated: repeated}
	complete, err := o.read(t, &part, at.From)
	if complete && err == nil {
		part.Head, err = cbor.Marshal(&sent)
	}
	o.parts = append(o.parts, part)
	return err
}

// read fills a part with the records from a key on, or from the start if that is nil. It puts the first record that
// does not fit at the start of o.rest.
func (o *offer) read(t *txn, part *transcriptmove.Part, from []byte) (complete bool, err error) {
	s := sessionKey(part.Key)
	if from == nil {
		from = s.prefix(0)
	}
	complete = true
	err = t.scan(from, s.prefix(0xff), func(key, value []byte) (bool, error) {
		if o.bytes >= offerBytes {
			complete = false
			o.rest = slices.Concat([]transcriptmove.Position{{Key: part.Key, From: bytes.Clone(key)}}, o.rest)
			return false, nil
		}
		if within := key[1+len(s):]; within[0] != kindHead {
			part.Records = append(part.Records, [2][]byte{bytes.Clone(within), bytes.Clone(value)})
			o.bytes += len(key) + len(value)
		}
		return true, nil
	})
	return complete, err
}

// Settle implements transcriptmove.Store.
func (m mover) Settle(ctx context.Context, stored map[transcript.Key]bool) error {
	_, err := callKey(ctx, m.store, sessionKey{}, func(t *txn, _ sessionKey) (_ struct{}, err error) {
		heads, err := t.headsOf(maps.Keys(stored))
		for key, h := range heads {
			err = errors.Join(err, t.endOffer(sessionKey(key), h, stored[key]))
		}
		return struct{}{}, err
	})
	m.store.awaitCopy(ctx)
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
