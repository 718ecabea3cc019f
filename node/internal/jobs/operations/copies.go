package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// copyTimeout is how long a request waits for the copy of its operation.
const copyTimeout = 2 * time.Second

// Copies keeps operations beside the copies of jobs. Those outlast the disks of all nodes, so what cancels them must
// too.
type Copies interface {
	// WriteOperation adds a value until a time, in Unix ms.
	WriteOperation(ctx context.Context, value []byte, expires int64) error
	ReadOperations(ctx context.Context) ([][]byte, error)
}

// writeCopy copies the record of an operation. If that fails, the operation is only in the tables of the nodes.
func (s *Service) writeCopy(ctx context.Context, id string) error {
	r, found := s.cfg.Table.Get(operationKind, id)
	if s.cfg.Copies == nil || !found {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	value, _ := cbor.Marshal(r) // a Record always encodes
	err := s.cfg.Copies.WriteOperation(ctx, value, r.Expires)
	if err != nil {
		s.cfg.Logger.Warn("could not copy a stored operation to Valkey", "operation", id, "error", err)
	}
	return err
}

// Restore adds the operations from their copies. Call it before the node starts or adopts jobs. It needs Config.Copies.
func (s *Service) Restore(ctx context.Context) error {
	values, err := s.cfg.Copies.ReadOperations(ctx)
	if err != nil {
		return fmt.Errorf("read the stored operations: %w", err)
	}
	latest := make(map[string]fleetstate.Record) // so that a withdrawn one is never in effect
	for _, value := range values {
		var r fleetstate.Record
		if cbor.Unmarshal(value, &r) == nil && r.Kind == operationKind && r.Time > latest[r.Key].Time {
			latest[r.Key] = r
		}
	}
	s.cfg.Table.Merge(slices.Collect(maps.Values(latest))...)
	return nil
}
