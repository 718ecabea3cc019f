package worker

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// terminalEvent returns the last event of a finished job. A client may read it for minutes, so the data of a large one is
// its encoded JSON, which the caller must release. Without room on disk, that takes over the memory that ctx has reserved
// for the response.
func (e *Ending) terminalEvent(ctx context.Context, s *job.Snapshot, payload []byte) (_ events.Event, encoded *tempfile.Body) {
	last := events.Terminal(*s, payload)
	result := s.State.Result
	if result == nil || max(len(payload), len(result.Body)) <= tempfile.SmallBytes || e.Files == nil {
		return last, nil
	}
	if encoded = e.encodeToFile(last); encoded == nil {
		text, err := last.JSON()
		if err != nil { // each stream reports it
			return last, nil
		}
		encoded = tempfile.InMemory(text, dispatch.LeaseOf(ctx).Detach())
	}
	last.Data = encoded
	return last, encoded
}

// encodeToFile returns nil if the disk has no room.
func (e *Ending) encodeToFile(last events.Event) *tempfile.Body {
	file, err := e.Files.Store(nil)
	if err != nil {
		return nil
	}
	for piece, err := range last.Pieces() {
		if err != nil || file.Append(piece) != nil {
			file.Release()
			return nil
		}
	}
	return file
}
