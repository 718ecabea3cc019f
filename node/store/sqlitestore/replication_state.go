package sqlitestore

import (
	"context"
	"math"
	"time"
)

// The replication state is the pin of the zero hash, which no key has. A table of its own would need a new schema version, which
// earlier releases cannot open.

// ReplicationState returns the text that SetReplicationState stored last, or "".
func (s *Store) ReplicationState(ctx context.Context) (string, error) {
	return s.Pinned(ctx, [32]byte{})
}

// SetReplicationState stores a short text that describes the store's jobs. A crash or a backup that keeps the text also keeps all
// writes that had returned before the call.
func (s *Store) SetReplicationState(ctx context.Context, state string) error {
	return s.Pin(ctx, [32]byte{}, state, time.UnixMilli(math.MaxInt64))
}
