package worker

import (
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/tempfile"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// terminalEvent returns the last event of a finished job. A client may read it for minutes, so the data of a large one is
// its encoded JSON, which the caller must release. If that has no room, whole is false, and the event has only the stored
// result.
func (e *Ending) terminalEvent(s *job.Snapshot, payload []byte) (_ events.Event, encoded *tempfile.Body, whole bool) {
	last := events.Terminal(*s, payload)
	result := s.State.Result
	if result == nil || max(len(payload), len(result.Body)) <= tempfile.SmallBytes || e.Memory == nil {
		return last, nil, true
	}
	if encoded = e.encodeToFile(last); encoded == nil {
		encoded = e.encodeToMemory(last)
	}
	if encoded == nil {
		return events.Terminal(*s, nil), nil, payload == nil
	}
	last.Data = encoded
	return last, encoded, true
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

// encodeToMemory returns nil if the budget has no room.
func (e *Ending) encodeToMemory(last events.Event) *tempfile.Body {
	text, err := last.JSON()
	if err != nil {
		return nil
	}
	held, ok := e.Memory.Reserve(int64(len(text)))
	if !ok {
		return nil
	}
	return tempfile.InMemory(text, func() { e.Memory.Release(held) })
}
