package replication

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// progress is the part of a copy that changes.
type progress struct {
	State   job.State   `cbor:"1,keyasint"`
	Webhook job.Webhook `cbor:"2,keyasint,omitzero"`
	// At is when the state was copied, in Unix ms. It stands in for the start of an open attempt.
	At int64 `cbor:"3,keyasint"`
	// Stamp identifies the write, and Moves is the version that it wrote. Copies of earlier releases lack both.
	Stamp stamp `cbor:"4,keyasint"`
	Moves int   `cbor:"5,keyasint,omitzero"`
	// ExpiresAt is that of the job. State has the minimum there, because v0.12.0 holds the idempotency key until then.
	ExpiresAt int64 `cbor:"6,keyasint,omitzero"`
}

// codec converts between jobs and copies. It is safe for concurrent use.
type codec struct {
	keyring
	dec cbor.DecMode
	// history keeps a copy for as long as its job, with its idempotency key and its whole result.
	history bool
}

func newCodec(keys []string) (codec, error) {
	dec, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // strings from targets and clients may be invalid UTF-8
	return codec{keyring: newKeyring(keys), dec: dec}, err
}

// encode returns the write that brings a copy up to date with h.
func (c codec) encode(op Op, h store.Handed, s stamp) (w Write, err error) {
	now, j := time.Now().UnixMilli(), h.Job
	w = Write{Op: op, ID: j.ID, Moves: j.Moves, Keep: KeepQueued, order: orderOf(j)}
	switch {
	case h.Finished() && c.history:
		w.Keep = max(1, h.State.ExpiresAt-now)
	case h.Finished():
		w.Keep = max(1, h.State.MinExpiry()-now)
		if w.history, err = c.historyOf(h, now); err != nil {
			return w, err
		}
	case h.Line() == job.Deliveries:
		w.Keep = KeepDelivering
	}
	p := progress{State: h.State, Webhook: h.Webhook, At: now, Stamp: s, Moves: j.Moves, ExpiresAt: h.State.ExpiresAt}
	p.State.ExpiresAt = h.State.MinExpiry()
	if w.State, err = c.marshal(j.ID, "state", &p); err != nil {
		return w, err
	}
	if op == OpSet {
		if c.hasPayload(h) {
			w.Payload = []byte{1}
		}
		if c.history && j.Request.LostCredentials() {
			w.Job, err = c.marshal(j.ID, "job", j)
		}
		return w, err
	}
	hold := h.Snapshot().KeyHold(now)
	hasKey := hold == job.KeyHeld || (c.history && hold == job.KeyHeldForRepeats)
	if j.HasKey() && h.State.RedrivenAs.IsZero() && hasKey {
		w.Key = KeyName(j.Request.Key().Hash())
	}
	if w.Job, err = c.marshal(j.ID, "job", j); err == nil && h.Payload != nil && c.hasPayload(h) {
		w.Payload, err = c.seal(j.ID, "payload", h.Payload)
	}
	return w, err
}

// arrayOfOne is the first byte of a CBOR array with one element. Releases up to v0.10.0 wrap some jobs in one or two such arrays.
const arrayOfOne = 0x81

// hasPayload reports whether a copy includes the whole response body, which the store keeps apart from the state.
func (c codec) hasPayload(h store.Handed) bool {
	undelivered := h.Webhook.State == job.WebhookPending || h.Webhook.State.Owable()
	forWebhook := h.State.Result != nil && h.State.Result.Truncated && undelivered
	return forWebhook || (c.history && h.State.Result.KeptWhole())
}

func (c codec) marshal(id job.ID, field string, v any) ([]byte, error) {
	plain, err := cbor.Marshal(v)
	if err != nil {
		return nil, err
	}
	return c.seal(id, field, plain)
}

func (c codec) unmarshal(id job.ID, field string, stored []byte, v any) error {
	plain, err := c.open(id, field, stored)
	for bytes.HasPrefix(plain, []byte{arrayOfOne}) {
		plain = plain[1:]
	}
	if err == nil {
		err = c.dec.Unmarshal(plain, v)
	}
	return err
}

// Copy is a copy as it was read from its place.
type Copy struct {
	store.Handed
	// KeptKey replaces Handed if the job was deleted for room, and has left only its idempotency key.
	KeptKey  *store.KeptKey
	progress progress
	size     int
}

// Decode decodes rows. It returns an error for each copy that is unreadable.
func (r *Replicator) Decode(rows []Row) (copies []Copy, unreadable []error) {
	for _, row := range rows {
		if got, err := r.codec.decode(row); err != nil {
			unreadable = append(unreadable, fmt.Errorf("the copy of job %s is unreadable: %w", row.ID, err))
		} else {
			copies = append(copies, got)
		}
	}
	return copies, unreadable
}

func (c codec) decode(row Row) (got Copy, err error) {
	if len(row.Job) == 0 && c.history {
		got.KeptKey = &store.KeptKey{ID: row.ID}
		return got, c.unmarshal(row.ID, keptKeyField, row.State, got.KeptKey)
	}
	var p progress
	got.Job = new(job.Job)
	if err := c.unmarshal(row.ID, "job", row.Job, got.Job); err != nil {
		return got, err
	}
	if err := c.unmarshal(row.ID, "state", row.State, &p); err != nil {
		return got, err
	}
	if got.Job.ID != row.ID {
		return got, errors.New("it belongs to another job")
	}
	p.State.ExpiresAt = max(p.State.ExpiresAt, p.ExpiresAt)
	got.State, got.Webhook, got.progress = p.State, p.Webhook, p
	got.Job.Moves, got.size = row.Moves, len(row.Job)+len(row.State)+len(row.Payload)
	if len(row.Payload) > 0 {
		got.Payload, err = c.open(row.ID, "payload", row.Payload)
	}
	return got, err
}

// DecodeState decodes only the state of a row, which needs no job. A kept key has none.
func (r *Replicator) DecodeState(row Row) (job.State, error) {
	var p progress
	err := r.codec.unmarshal(row.ID, "state", row.State, &p)
	return p.State, err
}

// ID returns the ID of the copy's job.
func (c Copy) ID() job.ID {
	if c.KeptKey != nil {
		return c.KeptKey.ID
	}
	return c.Job.ID
}
