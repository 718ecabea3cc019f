package pebblestore

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// errMalformed means that a key or value cannot be decoded.
var errMalformed = errors.New("malformed")

// maxCorruptRecords limits the number of corrupt records that are tracked, to about one megabyte of memory.
const maxCorruptRecords = 10_000

// corruptRecords tracks the records that cannot be decoded. The store leaves them on disk for manual recovery and continues with
// the other records. It is safe for concurrent use.
type corruptRecords struct {
	logger   *slog.Logger
	logLimit ratelog.Limiter
	count    atomic.Int64 // number of distinct corrupt records

	mu   sync.RWMutex // guards the rest
	keys map[string]struct{}
	jobs map[job.ID]struct{} // jobs that cannot proceed because one of their records is corrupt
}

func newCorruptRecords(logger *slog.Logger) *corruptRecords {
	return &corruptRecords{logger: logger, keys: make(map[string]struct{}), jobs: make(map[job.ID]struct{})}
}

// report counts and logs a corrupt record the first time that it is seen. It returns an error that wraps store.ErrCorrupt.
func (u *corruptRecords) report(key []byte, cause error) error {
	what, id := describeKey(key)
	err := fmt.Errorf("%w: %s: %w", store.ErrCorrupt, what, cause)
	if !u.add(key, id) {
		return err
	}
	u.count.Add(1)
	if suppressed, ok := u.logLimit.Allow(logInterval); ok {
		u.logger.Error("corrupt record skipped and left on disk", "record", what, "key", fmt.Sprintf("%x", key),
			"error", cause, "more_before", suppressed)
	}
	return err
}

// add tracks a key and reports whether it is new. It reports false once maxCorruptRecords keys are tracked.
func (u *corruptRecords) add(key []byte, id job.ID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.keys[string(key)]; known || len(u.keys) >= maxCorruptRecords {
		return false
	}
	u.keys[string(key)] = struct{}{}
	switch key[0] {
	case kindJob, kindState, kindWebhook, kindDue, kindExpiry:
		u.jobs[id] = struct{}{}
	}
	return true
}

// hasJob reports whether a job is known to have a corrupt record that prevents it from proceeding.
func (u *corruptRecords) hasJob(id job.ID) bool {
	u.mu.RLock()
	defer u.mu.RUnlock()
	_, stops := u.jobs[id]
	return stops
}

// describeKey returns a readable name for the record under a key. It also returns the job ID if the key is well formed and
// contains one.
func describeKey(key []byte) (what string, id job.ID) {
	names := map[byte]string{
		kindAttempt: "open attempt", kindDue: "retry", kindJob: "request", kindKey: "idempotency key", kindQueue: "queue entry",
		kindMeta: "setting", kindPayload: "response body", kindState: "state", kindDeadline: "deadline", kindUser: "user index",
		kindWebhook: "delivery", kindExpiry: "expiry entry", kindLedger: "ledger entry", kindFlushed: "flushed job",
		kindOffer: "offer", kindOverride: "target override", kindTombstone: "handoff tombstone",
		kindPin: "redirect pin", kindPinExpiry: "expiry of a redirect pin", kindOrdered: "order key entry",
		kindParts: "response body", kindKept: "result index", kindDigest: "digest", kindUnsuccessful: "digest",
	}
	what = names[key[0]]
	switch key[0] {
	case kindKey, kindQueue, kindMeta, kindLedger, kindOverride, kindPin, kindPinExpiry, kindOrdered, kindParts:
		return what, job.ID{}
	}
	if !wellFormed(key) {
		return what, job.ID{}
	}
	id = keyID(key)
	return what + " of job " + id.String(), id
}

// wellFormed reports whether a key has the right length for its kind. Queue keys vary in length, and laneReader validates them.
func wellFormed(key []byte) bool {
	switch key[0] {
	case kindJob, kindState, kindAttempt, kindWebhook, kindPayload, kindFlushed, kindOffer, kindKept, kindDigest, kindUnsuccessful,
		kindKeptKey, kindOpenFollower:
		return len(key) == 1+idLen
	case kindDeadline, kindExpiry:
		return len(key) == 1+timeLen+idLen
	case kindDue:
		return len(key) == 1+timeLen+1+idLen
	case kindUser:
		return len(key) == 1+userLen+idLen
	case kindMember, kindFollower:
		return len(key) == groupKeyLen
	case kindLedger:
		return len(key) == 1+orderLen
	case kindTombstone:
		return len(key) == tombstoneLen
	case kindKey:
		return len(key) == 1+len(job.KeyHash{})
	default:
		return true
	}
}

// validKey reports whether a key is well formed. It records a malformed key as corrupt.
func (s *Store) validKey(key []byte) bool {
	if wellFormed(key) {
		return true
	}
	_ = s.corrupt.report(key, errMalformed) // the caller skips the key
	return false
}
