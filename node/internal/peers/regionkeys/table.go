package regionkeys

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A record's pair has the key recordPrefix, key hash, job ID, region. Its value is the record's, and the sender's tag.
// Two jobs with one idempotency key thus never replace each other, and a write needs no read.
const (
	recordPrefix = "rk/"
	recordsEnd   = "rk0"
	markPrefix   = "rm/"

	// storedBytes estimates the disk space of a record.
	storedBytes = 100
	// maxPerKey bounds the records of one idempotency key that a lookup reads.
	maxPerKey = 256
	sweepPage = 1024
)

// sender names a node of another region.
type sender struct {
	Region string `cbor:"1,keyasint"`
	Node   string `cbor:"2,keyasint"`
}

// mark says that a member has all its records of a sender's changes before At, in Unix ms on the sender's clock. Which
// records those are depends on Layout, the digest of the members and of the jobs that the sender shares.
type mark struct {
	At     int64  `cbor:"1,keyasint"`
	Layout uint64 `cbor:"2,keyasint"`
}

// table holds the records and marks in the node's store. It is safe for concurrent use.
type table struct {
	pairs store.KeyValues
	used  atomic.Bool // the store may have a record
	// counted is the number of records at the last sweep, and atMost adds the writes since.
	counted, atMost atomic.Int64
	evictedAt       atomic.Int64 // in Unix ms

	writing sync.Mutex // makes the read of a mark or of a sweep's page atomic with the write that follows
}

func (t *table) open(ctx context.Context) error {
	if t.pairs == nil {
		return nil
	}
	first, err := t.pairs.ReadPairs(ctx, []byte(recordPrefix), []byte(recordsEnd), 1)
	t.used.Store(len(first) > 0)
	return err
}

// write stores a sender's part, and returns the sender's mark as it is afterwards.
func (t *table) write(ctx context.Context, from sender, p part) (mark, error) {
	pairs := make([]store.Pair, 0, len(p.Records)/recordBytes+1)
	tag := job.TagOf(from.Node)
	written := make(map[[nameBytes]byte]bool)
	for _, record := range slices.Backward(slices.Collect(slices.Chunk(p.Records, recordBytes))) {
		if written[[nameBytes]byte(record)] {
			continue // the part has a later record of the job
		}
		written[[nameBytes]byte(record)] = true
		pair := store.Pair{Key: slices.Concat([]byte(recordPrefix), record[:nameBytes], []byte(from.Region))}
		if decodeValue(record[nameBytes:]).Expires != 0 {
			pair.Value = slices.Concat(record[nameBytes:], tag[:])
		}
		pairs = append(pairs, pair)
	}
	if len(pairs) > 0 {
		t.used.Store(true)
	}

	t.writing.Lock()
	defer t.writing.Unlock()
	t.atMost.Add(int64(len(pairs)))
	markKey := []byte(markPrefix + from.Region + "=" + from.Node)
	at, err := t.readMark(ctx, markKey)
	if err != nil {
		return at, err
	}
	if p.Mark != (mark{}) && at == p.After && at != p.Mark {
		at = p.Mark
		value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(at.At)), at.Layout)
		pairs = append(pairs, store.Pair{Key: markKey, Value: value})
	}
	if len(pairs) == 0 {
		return at, nil
	}
	return at, t.pairs.WritePairs(ctx, pairs)
}

func (t *table) readMark(ctx context.Context, key []byte) (mark, error) {
	found, err := t.pairs.ReadPairs(ctx, key, append(bytes.Clone(key), 0), 1)
	if len(found) == 0 || len(found[0].Value) < 16 {
		return mark{}, err
	}
	value := found[0].Value
	return mark{At: int64(binary.BigEndian.Uint64(value)), Layout: binary.BigEndian.Uint64(value[8:])}, err
}

// find returns the pairs of an idempotency key's records. hash has hashBytes.
func (t *table) find(ctx context.Context, hash []byte) ([]store.Pair, error) {
	if !t.used.Load() {
		return nil, nil
	}
	from := slices.Concat([]byte(recordPrefix), hash)
	return t.pairs.ReadPairs(ctx, from, append(bytes.Clone(from), 0xff), maxPerKey) // no ID of this age starts so
}

// parse returns the record in a pair, or false if that has expired or is damaged.
func parse(p store.Pair, now time.Time) (Record, bool) {
	const regionAt = len(recordPrefix) + nameBytes
	if len(p.Key) < regionAt || len(p.Value) < valueBytes+len(job.NodeTag{}) {
		return Record{}, false
	}
	r := Record{
		Region: string(p.Key[regionAt:]), Node: job.NodeTag(p.Value[valueBytes:]),
		ID: job.ID(p.Key[len(recordPrefix)+hashBytes:]), value: decodeValue(p.Value),
	}
	return r, now.Unix() < int64(r.value.Expires)
}

// sweep deletes the expired records. If more than limit remain, it deletes those of the oldest jobs too. It leaves a
// quarter of the limit free, so that the next sweep is not due at once.
func (t *table) sweep(ctx context.Context, limit int64) error {
	before := t.atMost.Load()
	var total int64
	perSecond := make(map[int64]int64)
	err := t.retain(ctx, func(r Record) bool {
		total++
		perSecond[r.ID.Time().Unix()]++
		return true
	})
	if err == nil && total > limit*3/4 {
		var last int64
		for _, last = range slices.Sorted(maps.Keys(perSecond)) {
			total -= perSecond[last]
			if total <= limit*3/4 {
				break
			}
		}
		t.evictedAt.Store(time.Now().UnixMilli())
		err = t.retain(ctx, func(r Record) bool { return r.ID.Time().Unix() > last })
	}
	if err == nil {
		t.counted.Store(total)
		t.atMost.Add(total - before)
	}
	return err
}

// retain deletes the expired records, and those for which keep returns false.
func (t *table) retain(ctx context.Context, keep func(Record) bool) (err error) {
	for from := []byte(recordPrefix); from != nil && err == nil; {
		from, err = t.retainPage(ctx, from, keep)
	}
	return err
}

// retainPage returns where the next page begins, or nil after the last one.
func (t *table) retainPage(ctx context.Context, from []byte, keep func(Record) bool) (next []byte, _ error) {
	t.writing.Lock()
	defer t.writing.Unlock()
	page, err := t.pairs.ReadPairs(ctx, from, []byte(recordsEnd), sweepPage)
	if len(page) == sweepPage {
		next = append(bytes.Clone(page[sweepPage-1].Key), 0)
	}
	var deleted []store.Pair
	now := time.Now()
	for _, p := range page {
		if r, valid := parse(p, now); !valid || !keep(r) {
			deleted = append(deleted, store.Pair{Key: p.Key})
		}
	}
	if err != nil || len(deleted) == 0 {
		return next, err
	}
	return next, t.pairs.WritePairs(ctx, deleted)
}
