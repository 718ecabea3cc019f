package pebblestore

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// metaReplication names the replication state, which is text unlike the other metadata.
const metaReplication = "replication"

// ReplicationState returns the text that SetReplicationState stored last, or "".
func (s *Store) ReplicationState(ctx context.Context) (state string, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return "", err
	}
	defer leave()
	err = s.get(metaKey(metaReplication), func(value []byte) error { state = string(value); return nil })
	if errors.Is(err, store.ErrNotFound) {
		return "", nil
	}
	return state, err
}

// SetReplicationState stores a short text that describes the store's jobs. A crash or a backup that keeps the text also keeps all
// writes that had returned before the call.
func (s *Store) SetReplicationState(ctx context.Context, state string) error {
	c := s.newChange()
	c.set(metaKey(metaReplication), []byte(state))
	_, err := s.commit(ctx, c)
	return err
}
