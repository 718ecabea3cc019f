package pebblestore

import (
	"bytes"
	"context"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// kindOwner maps the key of an owner record to its value.
const kindOwner byte = 'O'

func ownerKey(key []byte) []byte { return append([]byte{kindOwner}, key...) }

func (c *change) setOwners(records []store.OwnerRecord) {
	for _, r := range records {
		if r.Value == nil {
			c.remove(ownerKey(r.Key))
		} else {
			c.set(ownerKey(r.Key), r.Value)
		}
	}
}

// WriteOwners implements store.OwnerRecords.
func (s *Store) WriteOwners(ctx context.Context, records []store.OwnerRecord) error {
	c := s.newChange()
	c.setOwners(records)
	_, err := s.commit(ctx, c)
	return err
}

// ReadOwners implements store.OwnerRecords.
func (s *Store) ReadOwners(ctx context.Context, from []byte, limit int) (records []store.OwnerRecord, _ error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate(ownerKey(nil))
	if err != nil {
		return nil, err
	}
	for ok := it.SeekGE(ownerKey(from)); ok && len(records) < limit; ok = it.Next() {
		records = append(records, store.OwnerRecord{Key: bytes.Clone(it.Key()[1:]), Value: bytes.Clone(it.Value())})
	}
	return records, it.Close()
}
