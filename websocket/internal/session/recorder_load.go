package session

import (
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// maxQueueLength and maxQueueBytes bound each queue of a session. One message always fits.
const (
	maxQueueLength = 128
	maxQueueBytes  = 256 << 10
)

// load measures a queue.
type load struct{ count, bytes int }

func (l *load) add(e *transcript.Entry) {
	l.count++
	l.bytes += replay.Size(e)
}

func (l *load) remove(e *transcript.Entry) {
	l.count--
	l.bytes -= replay.Size(e)
}

func (l load) full() bool { return l.count >= maxQueueLength || l.bytes >= maxQueueBytes }

// crowds reports whether a queue must not grow because other sessions need the memory.
func (l load) crowds(pool *budget.Pool) bool { return l.bytes > budget.FreeBytes && pool.Contended() }

func sizeOf(entries []transcript.Entry) (bytes int) {
	for i := range entries {
		bytes += replay.Size(&entries[i])
	}
	return bytes
}

// CommandsFull reports whether the client's reader must wait.
func (r *recorder) CommandsFull() bool {
	waiting := load{r.commands.count + r.queued.count, r.commands.bytes + r.queued.bytes}
	return waiting.full() || r.commands.crowds(r.CommandMemory)
}

// EventsFull reports whether the backend's reader must wait for the store.
func (r *recorder) EventsFull() bool {
	full := r.events.full()
	if full && !r.appendingSince.IsZero() && time.Since(r.appendingSince) > storeAwayTime {
		full = r.events.bytes >= maxQueueBytes // a reader that waits answers no pings, and the backend may give up
	}
	return !r.stopped && (full || r.events.crowds(r.EventMemory))
}

// UnrecordedEvents measures the backend's messages that the store does not have yet.
func (r *recorder) UnrecordedEvents() load { return r.events }

// HasQueued reports whether commands wait in the store for a backend.
func (r *recorder) HasQueued() bool { return r.queued.count > 0 }

// CommandsSettled reports whether no further command will reach the outbox.
func (r *recorder) CommandsSettled() bool {
	unrecorded := r.commands.count > r.outbox.Len()
	claims := r.claiming || r.claim && r.backend.Connected()
	return r.stopped || !unrecorded && !claims
}

// Forwarded stops counting a command that has left the outbox. The last one starts the claim that a full outbox has deferred.
func (r *recorder) Forwarded(e *transcript.Entry) {
	r.commands.remove(e)
	if r.deferred && r.outbox.Len() == 0 {
		r.Claim()
	}
}

// Account brings the leases of the memory budget up to date with the session's queues.
func (r *recorder) Account() {
	commands, events := r.commands.bytes, r.events.bytes
	if r.stopped && !r.bypass.Active() {
		commands, events = 0, 0
	} else if !r.backend.Connected() && commands > budget.FreeBytes {
		commands -= r.outbox.Bytes() // A backend that stays away must not hold up the other sessions.
		if r.withholdsCommands() {
			commands -= sizeOf(r.inbox)
		}
	}
	r.commandLease.Set(int64(commands))
	r.eventLease.Set(int64(events + r.client.BufferedBytes()))
}

// ReservePage blocks until pool has the memory for one page of the transcript. The caller calls release after it has queued the
// entries.
func (r *recorder) ReservePage(pool *budget.Pool) (release func()) {
	lease := pool.Lease()
	if pool != nil {
		// If the wait is canceled, so is the read.
		r.mon.Unlocked(func() { lease.GrowInTurn(r.life.Storing.Done(), r.id, transcript.PageBytes) })
	}
	return func() {
		r.Account()
		lease.Set(0)
	}
}

// mayFetchMuch reports whether the next batch claims queued commands that are large or of unknown size.
func (r *recorder) mayFetchMuch() bool {
	knownSmall := r.queued.bytes > 0 && r.queued.bytes <= budget.FreeBytes
	return r.backend.Connected() && r.HasQueued() && !knownSmall
}
