package replication

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// The operations of writeScript.
const (
	opAdd     = "add"     // creates the copy of a new job
	opClaim   = "claim"   // is opAdd, unless a job outside the local store has the idempotency key
	opSet     = "set"     // replaces the state
	opPut     = "put"     // writes the whole copy
	opDelete  = "delete"  // deletes a copy that this node holds
	opDiscard = "discard" // is opDelete, but also for a copy in the inbox
	opCheck   = "check"   // reports whether the copy exists
)

// The values of write.keep for a job that has work left.
const (
	keepQueued     = 0
	keepDelivering = -1
)

// write is one operation on a copy.
type write struct {
	op    string
	id    job.ID
	moves int
	keep  int64  // the time until a finished job expires, in ms
	key   string // the hash of the idempotency key; empty if the job has none
	order string // the hash of the order key in 32 digits, and then the job's number; empty if the job has none
	// For opSet, job is empty, and any payload means that the copy must already have one.
	job, state, payload []byte
}

func (w write) size() int { return len(w.job) + len(w.state) + len(w.payload) }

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
}

func newCodec(keys []string) (codec, error) {
	dec, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // strings from targets and clients may be invalid UTF-8
	return codec{keyring: newKeyring(keys), dec: dec}, err
}

// encode returns the write that brings a copy up to date with h.
func (c codec) encode(op string, h store.Handed, s stamp) (w write, err error) {
	now, j := time.Now().UnixMilli(), h.Job
	w = write{op: op, id: j.ID, moves: j.Moves, keep: keepQueued, order: orderOf(j)}
	if h.Finished() {
		w.keep = max(1, h.State.MinExpiry()-now)
	} else if h.Line() == job.Deliveries {
		w.keep = keepDelivering
	}
	p := progress{State: h.State, Webhook: h.Webhook, At: now, Stamp: s, Moves: j.Moves, ExpiresAt: h.State.ExpiresAt}
	p.State.ExpiresAt = h.State.MinExpiry()
	if w.state, err = c.marshal(j.ID, "state", &p); err != nil {
		return w, err
	}
	if op == opSet {
		if hasPayload(h) {
			w.payload = []byte{1}
		}
		return w, nil
	}
	if j.HasKey() && h.State.RedrivenAs.IsZero() && h.Snapshot().KeyHold(now) == job.KeyHeld {
		hash := j.Request.Key().Hash()
		w.key = hex.EncodeToString(hash[:16])
	}
	if w.job, err = c.marshal(j.ID, "job", j); err == nil && hasPayload(h) {
		w.payload, err = c.seal(j.ID, "payload", h.Payload)
	}
	return w, err
}

// arrayOfOne is the first byte of a CBOR array with one element. Releases up to v0.10.0 wrap some jobs in one or two such arrays.
const arrayOfOne = 0x81

// hasPayload reports whether the store keeps a whole response body for the job's webhook.
func hasPayload(h store.Handed) bool {
	return h.State.Result != nil && h.State.Result.Truncated && (h.Webhook.State == job.WebhookPending || h.Webhook.State.Owable())
}

func (c codec) marshal(id job.ID, field string, v any) ([]byte, error) {
	plain, err := cbor.Marshal(v)
	if err != nil {
		return nil, err
	}
	return c.seal(id, field, plain)
}

func (c codec) unmarshal(id job.ID, field, stored string, v any) error {
	plain, err := c.open(id, field, []byte(stored))
	for bytes.HasPrefix(plain, []byte{arrayOfOne}) {
		plain = plain[1:]
	}
	if err == nil {
		err = c.dec.Unmarshal(plain, v)
	}
	return err
}

// jobCopy is a copy as it was read from Valkey.
type jobCopy struct {
	store.Handed
	progress progress
	size     int
}

// decodePage decodes the reply of pageScript or readScript. It returns an error for each copy that is unreadable.
func (c codec) decodePage(reply valkey.ValkeyMessage) (copies []jobCopy, unreadable []error, err error) {
	rows, err := reply.ToArray()
	for _, row := range rows {
		fields, err := row.AsStrSlice()
		if err != nil {
			return nil, nil, err
		}
		if got, err := c.decode(fields); err != nil {
			unreadable = append(unreadable, fmt.Errorf("the copy of job %s is unreadable: %w", fields[0], err))
		} else {
			copies = append(copies, got)
		}
	}
	return copies, unreadable, err
}

// decode decodes a copy from its ID, version, job, state and payload.
func (c codec) decode(fields []string) (got jobCopy, err error) {
	id, err := job.ParseID(fields[0])
	if err != nil {
		return got, err
	}
	var p progress
	got.Job = new(job.Job)
	if err := c.unmarshal(id, "job", fields[2], got.Job); err != nil {
		return got, err
	}
	if err := c.unmarshal(id, "state", fields[3], &p); err != nil {
		return got, err
	}
	if got.Job.ID != id {
		return got, errors.New("it belongs to another job")
	}
	p.State.ExpiresAt = max(p.State.ExpiresAt, p.ExpiresAt)
	got.State, got.Webhook, got.progress, got.size = p.State, p.Webhook, p, len(fields[2])+len(fields[3])+len(fields[4])
	if got.Job.Moves, err = strconv.Atoi(fields[1]); err == nil && fields[4] != "" {
		got.Payload, err = c.open(id, "payload", []byte(fields[4]))
	}
	return got, err
}
