package session

import (
	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// memory is what a session's queues take from the budget.
type memory struct {
	commandLease, eventLease budget.Lease
	writing                  int  // the size of the payload that is being written to the client
	largePages               bool // the next read for the client is likely to be large
}

// account brings the leases up to date with the queues. s.mu is held.
func (s *Session) account() {
	commands, events := s.commands.bytes, s.events.bytes
	if s.storeFailed {
		commands, events = 0, 0
	} else if s.backend == nil && commands > budget.FreeBytes {
		commands -= sizeOf(s.outbox) // A backend that stays away must not hold up the other sessions.
	}
	s.commandLease.Set(int64(commands))
	s.eventLease.Set(int64(events + s.merge.Bytes() + s.writing))
}

func sizeOf(entries []transcript.Entry) (bytes int) {
	for i := range entries {
		bytes += replay.Size(&entries[i])
	}
	return bytes
}

// crowds reports whether a queue must not grow because other sessions need the memory.
func (l load) crowds(pool *budget.Pool) bool { return l.bytes > budget.FreeBytes && pool.Contended() }

// reservePage waits for the memory of one page of the transcript. The caller calls release after it has queued the entries.
// s.mu is held and released.
func (s *Session) reservePage(pool *budget.Pool) (release func()) {
	lease := pool.Lease()
	if pool != nil {
		s.unlocked(func() { lease.Grow(s.life.Done(), transcript.PageBytes) }) // if it is canceled, so is the read
	}
	return func() {
		s.account()
		lease.Set(0)
	}
}

// mayFetchMuch reports whether the next batch claims queued commands that are large or of unknown size. s.mu is held.
func (s *Session) mayFetchMuch() bool {
	return s.backend != nil && s.queued > 0 && (s.queuedBytes == 0 || s.queuedBytes > budget.FreeBytes)
}
