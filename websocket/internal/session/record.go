package session

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// enqueue adds a received message to the inbox and to its side's load. s.mu is held.
func (s *Session) enqueue(e transcript.Entry, l *load) {
	if s.storeFailed {
		return
	}
	l.add(&e)
	s.inbox = append(s.inbox, e)
	s.account()
	s.startRecording()
}

func (s *Session) startRecording() {
	if !s.recording {
		s.kick(&s.recording, s.record)
	}
}

// record appends the inbox to the transcript as one batch and passes on what was recorded.
func (s *Session) record() bool {
	if s.storeFailed || len(s.inbox) == 0 && len(s.edits) == 0 && (len(s.reported) == 0 || s.target.Raw) && !s.claim {
		return false
	}
	if s.mayFetchMuch() {
		defer s.reservePage(s.CommandMemory)()
	}
	inbox := s.takeInbox()
	if s.storeFailed { // while the session waited
		return false
	}
	reported, edits := s.reported, len(s.edits)
	b := s.nextBatch(inbox)
	r, err := s.append(b)
	if s.retryLater(err) {
		s.putBack(inbox, reported)
		s.claim, s.claiming = s.claim || b.Claim, false
		return true
	}
	var claimed []transcript.Entry
	if err == nil {
		claimed, err = s.fetch(r.Claimed)
	}
	if err == nil && !r.Conflict && b.Claim && len(r.Claimed) < s.queued && s.queuedIn == r.Epoch && !s.target.Raw {
		err = s.reportClaimedElsewhere(b, r)
	}
	s.claiming = false
	if err != nil {
		s.failStore(err)
		return false
	}
	s.newest = r.At(r.Newest)
	if r.Conflict {
		s.putBack(inbox, reported)
		s.claim = true
		s.publish(transcript.Batch{}, r, nil)
		s.observeReceipt(b, r)
		return true
	}
	s.maxBytes = int(r.MaxBytes)
	if len(inbox) > 0 {
		s.fullSince, s.retryAt = time.Time{}, time.Time{}
	}
	s.edits, s.edited = slices.Delete(s.edits, 0, edits), s.edited+edits
	if s.queued > 0 && s.queuedIn != r.Epoch { // the commands were lost with their transcript
		s.dropClient(tryAgain(protocol.ReasonReplayGap))
	}
	if b.Claim || s.target.Raw && !r.Waiting {
		s.queued, s.queuedBytes = 0, 0
	}
	s.publish(b, r, claimed)
	s.observeReceipt(b, r)
	return true
}

// putBack returns the parts of a batch that was not applied. s.mu is held.
func (s *Session) putBack(inbox []transcript.Entry, reported []string) {
	s.inbox, s.reported = slices.Concat(inbox, s.inbox), slices.Concat(reported, s.reported)
}

// nextBatch adds to entries everything else that waits to be recorded. s.mu is held.
func (s *Session) nextBatch(entries []transcript.Entry) transcript.Batch {
	// Other sockets' commands stay in the store while the backend is slow to take them.
	s.deferred = len(s.outbox) > 0 && (s.commands.count > maxQueueLength || s.commands.bytes > 2*maxQueueBytes)
	b := transcript.Batch{
		Writer: s.writer, Seen: later(s.merge.Newest(), s.newest), Entries: entries, Reported: s.reported,
		Claim: s.backend != nil && !s.backendClosing && !s.deferred, Unique: s.unique, MarkLoss: true,
	}
	s.reported, s.claim, s.claiming = nil, false, b.Claim
	if s.target.Raw && b.Claim { // A raw backend answers no command, so the claim settles it.
		for i := range b.Entries {
			if e := &b.Entries[i]; e.Direction == transcript.FromClient {
				b.Reported = append(b.Reported, e.MessageID)
			}
		}
	}
	s.addEdits(&b)
	return b
}

// append releases s.mu while it writes to the store.
func (s *Session) append(b transcript.Batch) (r transcript.Receipt, err error) {
	s.unlocked(func() {
		ctx, cancel := context.WithTimeout(s.life, s.StoreTimeout)
		defer cancel()
		start := time.Now()
		r, err = s.Store.Append(ctx, s.id, b)
		s.Metrics.appendSeconds.Observe(time.Since(start).Seconds())
	})
	return r, err
}

// reportClaimedElsewhere reports the unanswered commands that another socket took while they waited for this one's backend.
// That socket may be dead, and its own reports would then reach nobody. s.mu is held and released.
func (s *Session) reportClaimedElsewhere(b transcript.Batch, r transcript.Receipt) (err error) {
	var state transcript.State
	s.unlocked(func() {
		ctx, cancel := context.WithTimeout(s.life, s.StoreTimeout)
		defer cancel()
		state, err = s.Store.Open(ctx, s.id)
	})
	for _, c := range state.Unanswered {
		_, ours := s.unanswered[c.MessageID]
		inBatch := slices.ContainsFunc(b.Entries, func(e transcript.Entry) bool {
			return e.Direction == transcript.FromClient && e.MessageID == c.MessageID
		})
		if !ours && !inBatch && !slices.Contains(r.Claimed, c) && c.Cursor.Seq <= r.Newest {
			s.reportMaybeExecuted(c)
		}
	}
	return err
}

// fetch reads the entries of claimed commands. A command whose entry is gone is reported instead. s.mu is held and released.
func (s *Session) fetch(commands []transcript.Command) (entries []transcript.Entry, err error) {
	var page transcript.Page
	for _, c := range commands {
		if c.Cursor.Compare(s.lastClaimed) <= 0 {
			continue // The store has lost this socket's earlier claim.
		}
		for len(page.Entries) > 0 && page.Entries[0].Cursor.Compare(c.Cursor) < 0 {
			page.Entries = page.Entries[1:]
		}
		if len(page.Entries) == 0 {
			if page, err = s.read(protocol.Cursor{Epoch: c.Cursor.Epoch, Seq: c.Cursor.Seq - 1}, s.ReadBatch); err != nil {
				return nil, err
			}
		}
		if len(page.Entries) > 0 && page.Entries[0].Cursor == c.Cursor {
			entries = append(entries, page.Entries[0])
		} else {
			s.reportMaybeExecuted(c)
		}
	}
	return entries, nil
}

// publish hands a recorded batch to the client and to the backend. s.mu is held.
func (s *Session) publish(b transcript.Batch, r transcript.Receipt, claimed []transcript.Entry) {
	for i := range b.Entries {
		if o := r.Outcomes[i]; !o.Duplicate { // the merge skips an entry without a cursor
			b.Entries[i].Cursor = r.At(o.Seq)
		}
	}
	if !s.clientLeft {
		s.checkMerge(s.merge.Live(r.Bounds, b.Entries))
	}
	for i := range claimed {
		s.commands.add(&claimed[i])
		s.send(&claimed[i])
		if s.target.Raw {
			s.reported = append(s.reported, claimed[i].MessageID)
		}
	}
	for i := range b.Entries {
		e := &b.Entries[i]
		if e.Direction == transcript.FromClient {
			s.commandRecorded(e, r.At(r.Outcomes[i].Seq), r.Outcomes[i], b.Claim)
			continue
		}
		if e.Type == protocol.TypeLoss {
			s.Metrics.losses.WithLabelValues(string(e.Envelope().Reason)).Inc()
			continue
		}
		if !r.Outcomes[i].Duplicate {
			s.Metrics.fromBackend.Inc()
			s.lastID, s.lastEvent = e.MessageID, e.Cursor
			s.noteUndelivered(e.Cursor, replay.Size(e))
			s.largePages = s.largePages || len(e.Payload) > budget.FreeBytes
		}
		s.events.remove(e)
		for _, id := range e.Answers() {
			delete(s.unanswered, id)
		}
	}
	// A backend that never answers must not grow the map beyond the transcript.
	if retained := r.Newest + 1 - r.Oldest; uint64(len(s.unanswered)) > 2*max(retained, maxQueueLength) {
		maps.DeleteFunc(s.unanswered, func(_ string, c protocol.Cursor) bool { return c.Compare(r.At(r.Oldest)) < 0 })
	}
	s.startDelivery()
	s.startForwarding()
}

func (s *Session) commandRecorded(e *transcript.Entry, at protocol.Cursor, o transcript.Outcome, claimed bool) {
	if !s.clientLeft {
		s.merge.NotifyAfter(at, protocol.Envelope{Type: protocol.TypeCommandRecorded, MessageID: e.MessageID, StreamID: at})
	}
	if o.Duplicate {
		s.commands.remove(e)
		if _, ours := s.unanswered[e.MessageID]; o.Unanswered && !ours && !s.target.Raw {
			s.reportMaybeExecuted(transcript.Command{Cursor: at, MessageID: e.MessageID})
		}
		return
	}
	s.Metrics.fromClient.Inc()
	if claimed {
		s.send(e)
		return
	}
	s.commands.remove(e)
	s.queued, s.queuedBytes, s.queuedIn = s.queued+1, s.queuedBytes+replay.Size(e), at.Epoch
}

// send adds a claimed command to the outbox. s.mu is held.
func (s *Session) send(e *transcript.Entry) {
	s.outbox, s.lastClaimed = append(s.outbox, *e), e.Cursor
	if s.target.Raw {
		return
	}
	if s.unanswered == nil {
		s.unanswered = map[string]protocol.Cursor{}
	}
	s.unanswered[e.MessageID] = e.Cursor
}

// failStore drops what is unrecorded and ends the session. s.mu is held.
func (s *Session) failStore(err error) {
	if s.life.Err() == nil {
		s.Warn("websocket transcript unavailable", "error", err)
	}
	s.stopRecording(tryAgain(protocol.ReasonStoreUnavailable))
}

// stopRecording ends the session and leaves its backend connection without a recorded end. s.mu is held.
func (s *Session) stopRecording(e ending) {
	s.storeFailed, s.inbox = true, nil
	s.writers.Delete(s.writer)
	s.endLocked(e)
	s.changed.Broadcast()
}
