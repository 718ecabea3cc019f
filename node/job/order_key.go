package job

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	// MaxOrderKeyBytes is the length of the longest order key.
	MaxOrderKeyBytes = 256
	// MaxJobsPerOrderKey limits one user's unfinished jobs with the same order key.
	MaxJobsPerOrderKey = 10_000
	// ParkedDueAt is the State.DueAt of a parked job: the start of the year 9999, in Unix ms.
	ParkedDueAt int64 = 253_370_764_800_000
)

// OrderHash identifies an order key of one user.
type OrderHash [16]byte

// Ordered reports whether the request has an order key.
func (r *Request) Ordered() bool { return r.OrderKey != "" }

// OrderHash returns the hash of the request's user and order key.
func (r *Request) OrderHash() OrderHash { return OrderHash(tenant(r.UserID, r.OrderKey)) }

// Parked reports whether the job waits for an earlier job with its order key, or for a group. A parked job is a
// delayed job that never becomes due by itself, so it is counted, cancelled, expired and copied like one.
func (s State) Parked() bool { return s.DueAt == ParkedDueAt }

// NotBefore returns the earliest time at which the job can join its queue, in Unix ms, or 0 if no time holds it back.
func (s Snapshot) NotBefore() int64 {
	if s.State.Parked() {
		return s.Job.Request.ExecuteAfter
	}
	return s.State.DueAt
}

// CheckOrderKey returns a fault of kind Invalid unless key is empty or a valid order key. field names its source.
func CheckOrderKey(field, key string) error {
	switch {
	case len(key) > MaxOrderKeyBytes:
		return fault.New(fault.Invalid, "%s must have at most %d bytes, got %d", field, MaxOrderKeyBytes, len(key))
	case !utf8.ValidString(key), strings.ContainsFunc(key, unicode.IsControl):
		return fault.New(fault.Invalid, "%s must be UTF-8 text without control characters, got %q", field, key)
	}
	return nil
}

// MayBeRepeat reports whether a job is OrderHeld and has never started. Its start follows the check for an original.
func (s Snapshot) MayBeRepeat() bool { return s.Job.OrderHeld && s.State.Tried == 0 }

// GivesWayTo reports whether a job leaves its idempotency key to another job, so that one store can have both.
func (s Snapshot) GivesWayTo(other Snapshot) bool {
	if s.Job.InheritsKey() || other.Job.InheritsKey() { // a rerun is meant to run beside the other job
		return s.Job.ID.before(other.Job.ID)
	}
	return s.MayBeRepeat() && (!other.MayBeRepeat() || other.Job.OrderSeq <= s.Job.OrderSeq)
}
