package pebblelog

import (
	"cmp"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// The IDs among the last knownIDs entries outlive those entries, so that a command that is resent is not forwarded twice.
	knownIDs = 256
	// pinTime is how long a writer has to read the commands that it has claimed.
	pinTime = 30 * time.Second
)

// pin is the first command that a writer has claimed and is about to read. It does so before it appends again.
type pin struct {
	Seq    uint64 `cbor:"1,keyasint"`
	Writer string `cbor:"2,keyasint"`
	Until  uint64 `cbor:"3,keyasint"` // Unix milliseconds
}

// after returns the pin after a writer's append.
func (p pin) after(writer string, claimed []transcript.Command, now time.Time) pin {
	if p.Writer == writer || p.Until <= milliseconds(now) {
		p = pin{}
	}
	if len(claimed) == 0 {
		return p
	}
	return pin{Seq: cmp.Or(p.Seq, claimed[0].Cursor.Seq), Writer: writer, Until: milliseconds(now.Add(pinTime))}
}

// entriesToKeep returns how many of the newest entries to keep, and subtracts the others from h.Bytes. It drops an eighth of a
// limit at a time, which keeps range tombstones and scans rare. The size limit spares the entries from the number spared on.
func (t *txn) entriesToKeep(s sessionKey, h *head, spared uint64) (keep uint64, err error) {
	keep = h.Newest + 1 - h.Oldest
	maxEntries, maxBytes := uint64(t.retention.MaxEntries), cmp.Or(t.retention.MaxBytes, math.MaxInt64)
	if keep <= maxEntries+maxEntries/8 && h.Bytes <= maxBytes {
		return keep, nil
	}
	spared = min(spared, cmp.Or(h.Queued, spared), cmp.Or(h.Pin.Seq, spared))
	err = t.scan(s.entry(h.Oldest), s.entry(h.Newest+1), func(_, value []byte) (bool, error) {
		drop := keep > maxEntries || h.Bytes > maxBytes-maxBytes/8 && h.Newest+1-keep < spared
		if drop {
			keep, h.Bytes = keep-1, max(h.Bytes-int64(len(value)), 0)
		}
		return drop, nil
	})
	return keep, err
}

func (t *txn) renew(s sessionKey) error {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Expires <= milliseconds(t.now) {
		return err
	}
	t.extend(&h)
	return t.set(s.prefix(kindHead), &h)
}

// extend restarts the TTL.
func (t *txn) extend(h *head) {
	expires := max(t.expires(), h.KeepUntil)
	h.Renewed += int64(expires) - int64(h.Expires)
	h.Expires = expires
}
