// Package owners records which user has each object at a provider.
//
// A record is in memory from the moment that a response shows its ID, and goes to the store in the last write of its job. Every node
// of a cluster keeps all records (peers.go), and the later of two for one object wins.
package owners

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// pageSize keeps a message below the 1 MiB that a node reads of a peer's response.
const pageSize = 4096

// Key is a hash that identifies an object or a user.
type Key [16]byte

// KeyOf returns the Key of a name with several parts.
func KeyOf(parts ...string) Key {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return Key(sum[:16])
}

// keyPrefix starts this package's keys in the store.
const keyPrefix = 'o'

func (k Key) stored() []byte { return append([]byte{keyPrefix}, k[:]...) }

// Record is the owner of an object. The store has its fields in big-endian form, which every later release must read.
type Record struct {
	User Key `cbor:"1,keyasint"`
	// At is when the record was made, in Unix ns. Expires is in Unix seconds, or 0 for never.
	At      int64 `cbor:"2,keyasint"`
	Expires int64 `cbor:"3,keyasint"`
	// Unstored is set for an item of a response that the provider does not keep.
	Unstored bool `cbor:"4,keyasint,omitempty"`
}

func (r Record) expired(now time.Time) bool { return r.Expires != 0 && r.Expires <= now.Unix() }

// Records holds records by their objects.
type Records map[Key]Record

func (records Records) encode() (encoded []store.Pair) {
	for k, r := range records {
		value, _ := binary.Append(nil, binary.BigEndian, r) // a Record has a fixed size
		encoded = append(encoded, store.Pair{Key: k.stored(), Value: value})
	}
	return encoded
}

// Table holds the records of one node. It is safe for concurrent use.
type Table struct {
	store store.KeyValues // nil if the store cannot keep records

	mu      sync.Mutex // guards the following fields, and the values of peers
	unsaved Records
	ofJob   map[job.ID][]Key // the unsaved records that each job has made
	peers   iter.Seq[*peer]
}

// NewTable returns a Table. s may be nil.
func NewTable(s store.KeyValues) *Table {
	return &Table{store: s, unsaved: Records{}, ofJob: map[job.ID][]Key{}, peers: slices.Values([]*peer{})}
}

// Set adds the record of an object that a job has found. It does no I/O.
func (t *Table) Set(id job.ID, object Key, r Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsaved[object] = r
	if t.store != nil {
		t.ofJob[id] = append(t.ofJob[id], object)
	}
	for p := range t.peers {
		p.add(object, r)
	}
}

// Get returns the records that this node has of some objects.
func (t *Table) Get(ctx context.Context, objects ...Key) (Records, error) {
	found, now := Records{}, time.Now()
	for _, k := range objects {
		t.mu.Lock()
		r, ok := t.unsaved[k]
		t.mu.Unlock()
		if !ok {
			stored, _, err := t.read(ctx, k.stored(), 1)
			if err != nil {
				return nil, err
			}
			r, ok = stored[k]
		}
		if ok && !r.expired(now) {
			found[k] = r
		}
	}
	return found, nil
}

// firstKey returns the start of the first page.
func firstKey() []byte { return []byte{keyPrefix} }

// read returns a page of the stored records, and the start of the next page or nil. The object of a damaged record has no owner.
func (t *Table) read(ctx context.Context, from []byte, limit int) (_ Records, next []byte, _ error) {
	records := Records{}
	if t.store == nil {
		return records, nil, nil
	}
	page, err := t.store.ReadPairs(ctx, from, []byte{keyPrefix + 1}, limit)
	for _, stored := range page {
		var r Record
		if _, err := binary.Decode(stored.Value, binary.BigEndian, &r); err == nil && len(stored.Key) == 1+len(Key{}) {
			records[Key(stored.Key[1:])] = r
		}
	}
	if len(page) == limit {
		next = append(page[limit-1].Key, 0)
	}
	return records, next, err
}

// merge stores those of a peer's records that are later than this node's.
func (t *Table) merge(ctx context.Context, records Records) error {
	known, err := t.Get(ctx, slices.Collect(maps.Keys(records))...)
	if err != nil {
		return err
	}
	now := time.Now()
	maps.DeleteFunc(records, func(k Key, r Record) bool { return r.At <= known[k].At || r.expired(now) })
	if t.store == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		maps.Copy(t.unsaved, records)
		return nil
	}
	return t.write(ctx, records)
}
