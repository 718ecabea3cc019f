package session

import (
	"context"
	"errors"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func (s *Session) readClient() {
	awaitRoom := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pause(s.client, s.clientMustWait)
	}
	for {
		if err := s.client.Read(awaitRoom, s.onClientMessage); err != nil {
			s.endClient(clientEnded(err))
			return
		}
	}
}

// parse decodes a message and validates it with check.
func parse(kind websocket.MessageType, data []byte, check func(*protocol.Envelope) error) (protocol.Envelope, error) {
	if kind != websocket.MessageText {
		return protocol.Envelope{}, errors.New("a message must be a text frame, got a binary one")
	}
	e, err := protocol.ParseInbound(data)
	if err == nil {
		err = check(&e)
	}
	return e, err
}

func entryOf(from transcript.Direction, e *protocol.Envelope, generation int64) transcript.Entry {
	return transcript.Entry{
		Direction: from, Type: e.Type, MessageID: e.MessageID, CausedBy: e.CausedBy, Payload: e.Payload,
		Generation: generation, RecordedAt: time.Now().UnixMilli(),
	}
}

func (s *Session) onClientMessage(kind websocket.MessageType, data []byte) {
	e, err := parse(kind, data, (*protocol.Envelope).CheckClient)
	if err == nil && s.target.Raw {
		_, _, err = protocol.RawMessage(e.Payload)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !socket.IsLarge(data) { // a large message has waited before it took its memory
		s.pause(s.client, s.clientMustWait)
	}
	switch {
	case s.ending != nil || s.clientLeft: // the client gets no command_recorded, so it sends the command again on its next socket
	case err != nil:
		s.reject(e.MessageID, protocol.ReasonInvalidMessage, err.Error())
	case s.draining:
		s.reject(e.MessageID, protocol.ReasonDraining, "the node is shutting down; send the command again after reconnecting")
	default:
		s.enqueue(entryOf(transcript.FromClient, &e, 0), &s.commands)
	}
}

// clientMustWait reports whether too much is waiting to take another command. s.mu is held.
func (s *Session) clientMustWait() bool {
	full := s.commands.count+s.queued >= maxQueueLength || s.commands.bytes+s.queuedBytes >= maxQueueBytes ||
		s.merge.Notices() >= maxQueueLength || s.commands.crowds(s.CommandMemory)
	return full && s.ending == nil && !s.clientLeft
}

// reject answers a message that is not recorded. s.mu is held.
func (s *Session) reject(id string, reason protocol.Reason, detail string) {
	if len(id) > protocol.MaxIDBytes {
		id = ""
	}
	s.Metrics.errors.WithLabelValues(string(reason)).Inc()
	s.notify(protocol.Envelope{Type: protocol.TypeError, MessageID: id, Reason: reason, Detail: detail})
}

// reportMaybeExecuted tells the client that a claimed command will not be answered. s.mu is held.
func (s *Session) reportMaybeExecuted(c transcript.Command) {
	s.Metrics.errors.WithLabelValues(string(protocol.ReasonMaybeExecuted)).Inc()
	s.notify(protocol.Envelope{Type: protocol.TypeError, MessageID: c.MessageID, StreamID: c.Cursor, Reason: protocol.ReasonMaybeExecuted})
}

// notify queues an unrecorded message for the client. s.mu is held.
func (s *Session) notify(e protocol.Envelope) {
	if !s.clientLeft {
		s.merge.Notify(e)
		s.startDelivery()
	}
}

// announce sends the status connected. s.mu is held.
func (s *Session) announce(generation int64, subprotocol string) {
	s.announced = generation
	s.notify(protocol.Envelope{Type: protocol.TypeStatus, State: protocol.StateConnected, Generation: generation, Subprotocol: subprotocol})
}

func (s *Session) status(e protocol.Envelope) {
	e.Type = protocol.TypeStatus
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notify(e)
}

func (s *Session) startDelivery() {
	if !s.delivering && !s.clientLeft {
		s.kick(&s.delivering, s.deliver)
	}
}

// deliver writes the next message to the client, or reads the next page of the transcript.
func (s *Session) deliver() bool {
	if s.clientLeft || s.ending != nil && !s.ending.flush {
		return false
	}
	e, ok := s.merge.Next()
	if !ok {
		s.confirmReports()
		return s.catchUp()
	}
	var err error
	s.writing = len(e.Payload)
	defer func() { s.writing = 0 }()
	if s.merge.Ready() {
		s.unlocked(func() { err = s.client.SendMore(&e) })
	} else {
		s.unlocked(func() { err = s.client.Send(&e) })
	}
	switch {
	case err != nil: // the reader takes what the client sent before, and then ends the session
	case e.MovesCursor():
		s.delivered, s.deliveredBytes = e.StreamID, s.deliveredBytes+len(e.Payload)
	case e.Reason == protocol.ReasonMaybeExecuted:
		s.unconfirmed = append(s.unconfirmed, e.MessageID)
	}
	return err == nil
}

// catchUp reads from the store what the merge is missing. It reports whether there may be more to deliver.
func (s *Session) catchUp() bool {
	request, needed := s.merge.Request()
	if !needed || s.storeFailed {
		return false
	}
	if s.largePages {
		defer s.reservePage(s.EventMemory)()
	}
	page, err := s.read(request.After, s.ReadBatch)
	if err != nil {
		s.failStore(err)
		return false
	}
	s.largePages = sizeOf(page.Entries) > budget.FreeBytes
	if !s.clientLeft {
		s.checkMerge(s.merge.Page(request, page))
	}
	if page.Connections != s.stored && !s.storeIgnoresSwap {
		s.sync() // a page may be older than the last receipt, so it is only a hint
	}
	return true
}

// read releases s.mu while it reads from the store.
func (s *Session) read(after protocol.Cursor, limit int) (page transcript.Page, err error) {
	s.unlocked(func() {
		ctx, cancel := context.WithTimeout(s.life, s.StoreTimeout)
		defer cancel()
		page, err = s.Store.Read(ctx, s.id, after, limit)
	})
	return page, err
}

// checkMerge drops the client if the merge has found a gap. The client's next handshake explains it. s.mu is held.
func (s *Session) checkMerge(err error) {
	switch {
	case errors.Is(err, replay.ErrTrimmed):
		s.dropClient(tryAgain(protocol.ReasonSlowReader))
	case err != nil:
		s.dropClient(tryAgain(protocol.ReasonReplayGap))
	}
}

// confirmReports settles the commands that were reported as maybe_executed once a pong proves that the client has the reports.
// Until then every new socket reports them again. s.mu is held.
func (s *Session) confirmReports() {
	ids := s.unconfirmed
	if len(ids) == 0 {
		return
	}
	s.unconfirmed = nil
	s.spawn(func() {
		if s.client.Ping() != nil {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reported = append(s.reported, ids...)
		s.startRecording()
	})
}
