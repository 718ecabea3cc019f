package pebblestore

import (
	"bytes"
	"context"
)

func usageKey(key string) []byte { return append([]byte{kindUsage}, key...) }

// WriteUsage implements store.UsageRecords.
func (s *Store) WriteUsage(ctx context.Context, records map[string][]byte) error {
	c := s.newChange()
	for key, value := range records {
		if value == nil {
			c.remove(usageKey(key))
		} else {
			c.set(usageKey(key), value)
		}
	}
	_, err := s.commit(ctx, c)
	return err
}

// ReadUsage implements store.UsageRecords.
func (s *Store) ReadUsage(ctx context.Context, prefix string) (map[string][]byte, error) {
	type record struct {
		key   string
		value []byte
	}
	parse := func(key, value []byte) (record, error) { return record{string(key[1:]), bytes.Clone(value)}, nil }
	records := make(map[string][]byte)
	for r, err := range scan(ctx, s, parse, usageKey(prefix)) {
		if err != nil {
			return nil, err
		}
		records[r.key] = r.value
	}
	return records, nil
}
