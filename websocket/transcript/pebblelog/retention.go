package pebblelog

import (
	"cmp"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// pinTime is how long a writer has to read the commands that it has claimed.
const pinTime = 30 * time.Second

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

func (t *txn) renew(s sessionKey) error {
	var h head
	if err := t.get(s.prefix(kindHead), &h); err != nil || h.Expires <= milliseconds(t.now) {
		return err
	}
	return errors.Join(t.extend(s, &h, h.Expires), t.set(s.prefix(kindHead), &h))
}

// extend restarts the TTL. was is the stored expiry, which is later only if the Retention has changed.
func (t *txn) extend(s sessionKey, h *head, was uint64) error {
	expires := max(t.expires(), h.KeepUntil)
	if h.Chat {
		expires = max(expires, uint64(t.updated(*h)+t.retention.Chats.TTL.Milliseconds()))
	}
	h.Renewed += int64(expires) - int64(h.Expires)
	h.Expires = expires
	if expires < was {
		return t.expireAt(s, expires)
	}
	return nil
}

// updated returns the Unix millisecond in which a transcript started or last grew.
func (t *txn) updated(h head) int64 {
	return int64(h.Expires) - h.Renewed - t.retention.TTL.Milliseconds()
}

func (t *txn) markRead(s sessionKey, upTo protocol.Cursor) error {
	h, err := t.headOf(transcript.Key(s))
	if err != nil || !h.isWritable(t.now) || h.Epoch != upTo.Epoch || h.Read >= upTo.Seq {
		return err
	}
	h.Read = min(upTo.Seq, h.Newest)
	return t.set(s.prefix(kindHead), &h)
}
