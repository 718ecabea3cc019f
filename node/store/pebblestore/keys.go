package pebblestore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// All data shares one keyspace. The first byte of a key gives its kind. Numbers in keys are big-endian, so that keys sort
// numerically. The package comment has the rules that hold between the kinds.
const (
	kindAttempt      byte = 'a' // id -> open attempt
	kindDue          byte = 'd' // ms, store.DueKind, id -> tenant queue; the retry schedule
	kindDelayed      byte = 'e' // ms, id -> nothing; the entry in the retry schedule is a delayed job
	kindFlushed      byte = 'f' // id -> nothing; the job's ledger entry was flushed
	kindOpenFollower byte = 'F' // id -> nothing; an unfinished job that runs after a group
	kindMember       byte = 'G' // group hash, id -> start of the idempotency key's hash, deadline
	kindFollower     byte = 'H' // the same for a job after the group
	kindLedger       byte = 'g' // sequence number -> ledger entry
	kindJob          byte = 'j' // id -> job, as accepted
	kindKey          byte = 'k' // idempotency key hash -> id, payload hash
	kindKeptKey      byte = 'K' // id -> store.KeptKey of an evicted job
	kindQueue        byte = 'l' // queue kind, tenant, target, 0, sequence number -> id
	kindMeta         byte = 'm' // name -> number
	kindOrdered      byte = 'n' // hash of user and order key, job.Job.OrderSeq, id -> execute_after
	kindOverride     byte = 'o' // host -> override
	kindPayload      byte = 'p' // id -> full response body of up to partBytes
	kindKept         byte = 'R' // id -> nothing, or 1 once a webhook has delivered it; the payload is kept for readers
	kindParts        byte = 'P' // id -> length of a larger one; id, offset -> one of its parts
	kindState        byte = 's' // id -> state; absent until an attempt has ended
	kindDeadline     byte = 't' // ms, id -> nothing
	kindUser         byte = 'u' // user hash, id -> nothing
	kindPair         byte = 'V' // key of a store.Pair -> its value
	kindDigest       byte = 'y' // id -> listing.Digest of an ended job
	kindUnsuccessful byte = 'Y' // id -> the same, only if the job is unsuccessful
	kindNone         byte = 'N' // no key has this kind, so List uses it where it needs an empty index
	kindWebhook      byte = 'w' // id -> pending webhook delivery; absent until its first attempt
	kindExpiry       byte = 'x' // expiry ms, id -> final state of the webhook delivery
)

const (
	idLen     = len(job.ID{})
	tenantLen = len(job.Tenant{})
	orderLen  = 8
	timeLen   = 8
	userLen   = 16 // length of the truncated user ID hash
)

// Names of the metadata keys: the format version, the highest reserved sequence number, and the last sequence number of the ledger
// batch that is being flushed.
const (
	metaVersion        = "version"
	metaSequence       = "orders"
	metaLedgerBatchEnd = "cut"
	// metaIndexed is 1 once every ended job has a digest. See loadIndexed for metaSequenceCopy.
	metaIndexed      = "indexed"
	metaSequenceCopy = "indexed-orders"
	// metaOverwritten differs from metaPurged while the disk may have an overwritten job record.
	metaOverwritten = "overwritten"
	metaPurged      = "purged"
)

func appendID(b []byte, kind byte, id job.ID) []byte { return append(append(b, kind), id[:]...) }

func appendTimed(b []byte, kind byte, ms int64, id job.ID) []byte {
	b = binary.BigEndian.AppendUint64(append(b, kind), uint64(max(ms, 0)))
	return append(b, id[:]...)
}

func appendDue(b []byte, ms int64, kind byte, id job.ID) []byte {
	b = binary.BigEndian.AppendUint64(append(b, kindDue), uint64(max(ms, 0)))
	return append(append(b, kind), id[:]...)
}

func appendKey(b []byte, hash job.KeyHash) []byte { return append(append(b, kindKey), hash[:]...) }

// appendSequence appends the key of a ledger entry.
func appendSequence(b []byte, sequence job.Order) []byte {
	return sequence.AppendKey(append(b, kindLedger))
}

func appendUser(b []byte, userID string, id job.ID) []byte {
	hash := sha256.Sum256([]byte(userID))
	return append(append(append(b, kindUser), hash[:userLen]...), id[:]...)
}

// appendLanePrefix appends the prefix that all keys of one tenant queue share.
func appendLanePrefix(b []byte, line job.Line, lane job.Lane) []byte {
	return appendLane(append(b, kindQueue, byte(line)), lane)
}

func appendQueueKey(b []byte, line job.Line, lane job.Lane, order job.Order) []byte {
	return order.AppendKey(appendLanePrefix(b, line, lane))
}

// appendLane appends the identity of a tenant queue. The tenant comes first because tenant hashes differ in their first bytes,
// while targets often share a prefix.
func appendLane(b []byte, lane job.Lane) []byte {
	b = append(append(b, lane.Tenant[:]...), lane.Target...)
	return append(b, 0)
}

// laneReader decodes tenant queue identities from keys and values. It caches the last target, so that consecutive entries with the
// same target share one string.
type laneReader struct{ target string }

func (r *laneReader) lane(b []byte) (job.Lane, bool) {
	end := len(b) - 1
	if end < tenantLen || b[end] != 0 {
		return job.Lane{}, false
	}
	if string(b[tenantLen:end]) != r.target {
		r.target = string(b[tenantLen:end])
	}
	return job.Lane{Target: r.target, Tenant: job.Tenant(b[:tenantLen])}, true
}

// entry decodes a queue entry from its key and value.
func (r *laneReader) entry(key, value []byte) (job.Entry, bool) {
	if len(key) < 2+orderLen || len(value) != idLen {
		return job.Entry{}, false
	}
	cut := len(key) - orderLen
	lane, ok := r.lane(key[2:cut])
	return job.Entry{
		Lane: lane, Order: job.Order(binary.BigEndian.Uint64(key[cut:])), ID: job.ID(value),
	}, ok
}

// keyMS reads the time of a due, deadline or expiry key.
func keyMS(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[1:])) }

// keyID reads the id at the end of a key.
func keyID(key []byte) job.ID { return job.ID(key[len(key)-idLen:]) }

// prefixEnd returns the smallest key that sorts after all keys with the prefix. The prefix must not consist only of 0xff bytes.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}
