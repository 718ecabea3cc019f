package pebblestore

import (
	"encoding/binary"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

// entryCache holds the queue entries of recently queued work, so that the next transition usually needs no database read. It is
// two-way set-associative: a third ID in a pair of slots evicts an entry, and a miss falls back to the stored records. A caller
// must hold the job's lock or have just inserted the job.
type entryCache struct {
	mu    sync.Mutex // guards slots
	slots [4096]cachedEntry
}

// cachedEntry is a cached queue entry. The fields after entry are set only for webhook deliveries.
type cachedEntry struct {
	entry     job.Entry
	expiresAt int64 // the job's expiry time, in Unix ms
	payload   bool  // the full response body is stored under its own key
	kept      bool  // that body is kept for readers
	digest    listing.Digest
}

// pair returns the two slots that may hold an ID. It selects them by the ID's random bits.
func (p *entryCache) pair(id job.ID) (first, second *cachedEntry) {
	i := binary.BigEndian.Uint16(id[len(id)-2:]) % uint16(len(p.slots))
	return &p.slots[i], &p.slots[i^1]
}

// find returns the slot that holds an ID, or nil.
func (p *entryCache) find(id job.ID) *cachedEntry {
	first, second := p.pair(id)
	switch id {
	case first.entry.ID:
		return first
	case second.entry.ID:
		return second
	default:
		return nil
	}
}

func (p *entryCache) put(at cachedEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	slot := p.find(at.entry.ID)
	if slot == nil {
		first, second := p.pair(at.entry.ID)
		if slot = first; !first.entry.ID.IsZero() && second.entry.ID.IsZero() {
			slot = second
		}
	}
	*slot = at
}

func (p *entryCache) get(id job.ID) (cachedEntry, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.find(id); at != nil && at.entry.Order != 0 {
		return *at, true
	}
	return cachedEntry{}, false
}

func (p *entryCache) remove(id job.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.find(id); at != nil {
		*at = cachedEntry{}
	}
}
