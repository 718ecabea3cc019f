package pebblelog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The IDs among the last knownIDs entries outlive those entries, so that a command that is resent is not forwarded twice.
const knownIDs = 256

// firstNeeded returns the number of the first command that is yet to be read for forwarding, or that after the newest entry.
func (t *txn) firstNeeded(h head) uint64 {
	first := cmp.Or(h.Queued, h.Newest+1)
	if h.Pin.Until > milliseconds(t.now) {
		return min(first, h.Pin.Seq)
	}
	return first
}

// trim drops the entries beyond the Retention. It drops an eighth of a limit at a time, which keeps range tombstones and
// scans rare. The size limit spares the entries from the number spared on.
func (t *txn) trim(s sessionKey, h *head, spared uint64) error {
	maxEntries, maxBytes := uint64(t.retention.MaxEntries), cmp.Or(t.retention.MaxBytes, math.MaxInt64)
	if h.Chat && t.retention.Chats.AnyNumber {
		maxEntries = math.MaxInt64
	}
	if h.Chat && t.retention.Chats.AnySize {
		maxBytes = math.MaxInt64
	}
	if h.Newest+1-h.Oldest <= maxEntries+maxEntries/8 && h.Bytes <= maxBytes {
		return nil
	}
	spared = min(spared, t.firstNeeded(*h))
	return t.dropWhile(s, h, func(seq uint64, _ []byte) (bool, error) {
		tooLarge := h.Bytes > maxBytes-maxBytes/8 && seq < spared
		return tooLarge || h.Newest+1-seq > maxEntries, nil
	})
}

// dropWhile drops the oldest entry for as long as drops returns true. It updates h.Bytes after each.
func (t *txn) dropWhile(s sessionKey, h *head, drops func(seq uint64, value []byte) (bool, error)) error {
	from := h.Oldest
	err := t.scan(s.entry(from), s.entry(h.Newest+1), func(_, value []byte) (bool, error) {
		drop, err := drops(h.Oldest, value)
		if drop {
			h.Oldest++
			h.Bytes = max(h.Bytes-int64(len(value)), 0)
		}
		return drop, err
	})
	if err != nil || h.Oldest == from {
		return err
	}
	t.deleted = true
	err = errors.Join(t.forgetIDs(s, h, from), t.countTrimmedCommands(s, h, from))
	return errors.Join(err, t.batch.DeleteRange(s.entry(from), s.entry(h.Oldest), nil))
}

// forgetIDs deletes the IDs of the entries from a number up to h.Oldest. A queued command stays known, so that it is
// reported and not forgotten.
func (t *txn) forgetIDs(s sessionKey, h *head, from uint64) error {
	forget := func(key []byte, c command) error {
		if c.Seq >= h.Oldest || h.isQueued(c.Seq) || h.Newest-c.Seq < uint64(min(t.retention.MaxEntries, knownIDs)) {
			t.db.cache.set(key, &c)
			return nil
		}
		if !c.Settled {
			h.Unsettled--
		}
		return t.batch.Delete(key, nil)
	}
	if h.Newest+1-h.Oldest <= uint64(t.retention.MaxEntries) {
		t.db.cache.resetIDs(s)
		return t.ids(s, func(id []byte, c command) error { return forget(s.command(string(id)), c) })
	}
	// A chat may have far more IDs than a batch should read.
	return t.scan(s.entry(from), s.entry(h.Oldest), func(key, value []byte) (bool, error) {
		var e entry
		var c command
		if err := cbor.Unmarshal(value, &e); err != nil {
			return false, err
		}
		id := s.idOf((*transcript.Entry)(&e))
		if err := t.get(id, &c); err != nil || c.Seq != binary.BigEndian.Uint64(key[len(key)-8:]) {
			return true, err
		}
		return true, forget(id, c)
	})
}

// countTrimmedCommands updates h.TrimmedCommands before the entries from a number up to h.Oldest are dropped.
func (t *txn) countTrimmedCommands(s sessionKey, h *head, from uint64) error {
	for seq := h.Oldest - 1; seq >= from; seq-- {
		var e entry
		if err := t.get(s.entry(seq), &e); err != nil || e.Direction != transcript.FromClient {
			h.TrimmedCommands = h.Oldest - 1 - seq
			return err
		}
	}
	h.TrimmedCommands += h.Oldest - from
	return nil
}
