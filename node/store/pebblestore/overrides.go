package pebblestore

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// override is the stored record of a store.Override.
type override struct {
	Paused        bool    `cbor:"1,keyasint,omitempty"`
	RPS           float64 `cbor:"2,keyasint,omitempty"`
	MaxConcurrent int     `cbor:"3,keyasint,omitempty"`
	LimitsUntil   int64   `cbor:"4,keyasint,omitempty"` // Unix ms
	SetAt         int64   `cbor:"5,keyasint,omitempty"` // Unix ms
	Scope         string  `cbor:"6,keyasint,omitempty"`
}

func overrideKey(host string) []byte { return append([]byte{kindOverride}, host...) }

// Override sets or deletes the override for a host. It implements store.Overrides. Of two concurrent calls for one host, either
// may win.
func (s *Store) Override(ctx context.Context, host string, o store.Override) error {
	c := s.newChange()
	c.durable = s.wal.syncMode
	if o.Empty() {
		c.remove(overrideKey(host))
	} else if err := s.setRecord(c, overrideKey(host), override(o), 0); err != nil {
		return s.abort(c, err)
	}
	_, err := s.commit(ctx, c)
	return err
}

// Overrides returns all overrides by host. It implements store.Overrides. It skips corrupt records.
func (s *Store) Overrides(ctx context.Context, now time.Time) (map[string]store.Override, error) {
	all := make(map[string]store.Override)
	type hostOverride struct {
		host string
		store.Override
	}
	records := scan(ctx, s, func(key, value []byte) (hostOverride, error) {
		var o override
		if _, err := s.codec.decode(value, &o); err != nil {
			return hostOverride{}, s.corrupt.report(key, err)
		}
		return hostOverride{string(key[1:]), store.Override(o)}, nil
	}, []byte{kindOverride})
	for o, err := range records {
		if err != nil {
			return nil, err
		}
		if at := o.At(now); !at.Empty() {
			all[o.host] = at
		}
	}
	return all, nil
}
