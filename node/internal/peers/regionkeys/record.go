package regionkeys

import (
	"encoding/binary"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// workTTL is the lifetime of the record of a job that is unfinished or has a pending webhook. Such a job holds its
	// key for an unknown time, so its node sends the record again after each refreshInterval.
	workTTL         = 30 * time.Hour
	refreshInterval = 6 * time.Hour
)

// Record describes a job of another region that has an idempotency key.
type Record struct {
	Region string
	// Node is the node that had the job when it sent the record.
	Node job.NodeTag
	ID   job.ID

	value value
}

// value is the part of a record that changes. It is sent and stored in this layout, and its times are in Unix seconds.
type value struct {
	Flags flags
	// Payload and Fingerprint are the first halves of the job's hashes. They are zero until the job has ended.
	Payload, Fingerprint [8]byte
	// HeldUntil is the end of job.KeyHeld, and RepeatsUntil that of job.KeyHeldForRepeats.
	HeldUntil, RepeatsUntil uint32
	// Expires is when the record is deleted. A sender deletes a record with 0.
	Expires uint32
}

type flags uint8

const (
	completed flags = 1 << iota
	failed
	cancelled
	gone
	reroutable
)

// A record is sent as the start of its key's hash, the job's ID and its value.
const (
	hashBytes   = 16
	nameBytes   = hashBytes + len(job.ID{})
	valueBytes  = 29
	recordBytes = nameBytes + valueBytes
)

// Status returns the job's final status, or job.Queued if the job has not ended.
func (r Record) Status() job.Status {
	switch {
	case r.value.Flags&completed != 0:
		return job.Completed
	case r.value.Flags&failed != 0:
		return job.Failed
	}
	return job.Queued
}

// Cancelled reports whether the job was cancelled.
func (r Record) Cancelled() bool { return r.value.Flags&cancelled != 0 }

// Gone reports whether only the job's idempotency key remains.
func (r Record) Gone() bool { return r.value.Flags&gone != 0 }

// Reroutable reports whether the job's region may have redirected the job to another one.
func (r Record) Reroutable() bool { return r.value.Flags&reroutable != 0 }

// Compare reports whether a request is the same job as the ended one, and whether it is so byte for byte.
func (r Record) Compare(q *job.Request) (same, exact bool) {
	if half(q.Payload()) == r.value.Payload {
		return true, true
	}
	return half(q.Fingerprint()) == r.value.Fingerprint, false
}

// Hold returns how the job holds its idempotency key at a time, as far as the record shows.
func (r Record) Hold(now time.Time) job.KeyHold {
	switch {
	case !r.Status().Ended(), now.Unix() < int64(r.value.HeldUntil):
		return job.KeyHeld
	case now.Unix() < int64(r.value.RepeatsUntil):
		return job.KeyHeldForRepeats
	}
	return job.KeyFree
}

// isShared reports whether a client may submit a job's idempotency key in another region. The key of an attached call
// is random, and a batch looks for the jobs of its lines itself.
func isShared(j *job.Job) bool {
	q := &j.Request
	return j.HasKey() && !q.Attached && !q.Web && q.BatchLine == nil && !j.IsRecord()
}

// valueOf returns the value of a stored job's record. It is zero if the job's key is free.
func valueOf(s job.Snapshot, now time.Time) (v value) {
	if s.Job.Voided(s.State) || s.KeyHold(now.UnixMilli()) == job.KeyFree {
		return v
	}
	if ended := s.State.Phase().Ended(); !ended || s.Webhook.State == job.WebhookPending {
		v.Expires = seconds(now.Add(workTTL).UnixMilli())
	}
	if !s.State.Phase().Ended() {
		if s.Job.Direct { // any job of POST /proxy, because job.Job.Reroutable is not stored
			v.Flags = reroutable
		}
		return v
	}
	v.Flags = flagOf(s.State.Status)
	if s.State.Cancelled() {
		v.Flags |= cancelled
	}
	v.Payload, v.Fingerprint = half(s.Job.Request.Payload()), half(s.Job.Request.Fingerprint())
	if !s.State.KeyLapsed {
		v.HeldUntil = seconds(s.State.MinExpiry())
	}
	v.RepeatsUntil = seconds(s.State.KeyUntil)
	v.Expires = max(v.Expires, v.HeldUntil, v.RepeatsUntil)
	return v
}

func valueOfKept(k store.KeptKey) value {
	return value{
		Flags: flagOf(k.Status) | gone, Payload: half(k.Payload), Fingerprint: half(k.Fingerprint),
		RepeatsUntil: seconds(k.Until), Expires: seconds(k.Until),
	}
}

func flagOf(end job.Status) flags {
	if end == job.Completed {
		return completed
	}
	return failed
}

func half(h job.PayloadHash) [8]byte { return [8]byte(h[:8]) }

func seconds(unixMS int64) uint32 { return uint32((unixMS + 999) / 1000) }

func encode(key job.KeyHash, id job.ID, v value) (record [recordBytes]byte) {
	b := append(append(record[:0], key[:hashBytes]...), id[:]...)
	b = append(append(append(b, byte(v.Flags)), v.Payload[:]...), v.Fingerprint[:]...)
	for _, at := range [...]uint32{v.HeldUntil, v.RepeatsUntil, v.Expires} {
		b = binary.BigEndian.AppendUint32(b, at)
	}
	return record
}

// decodeValue reads the first valueBytes of b.
func decodeValue(b []byte) value {
	return value{
		Flags: flags(b[0]), Payload: [8]byte(b[1:]), Fingerprint: [8]byte(b[9:]),
		HeldUntil: binary.BigEndian.Uint32(b[17:]), RepeatsUntil: binary.BigEndian.Uint32(b[21:]),
		Expires: binary.BigEndian.Uint32(b[25:]),
	}
}
