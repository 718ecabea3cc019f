package session

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/heartbeats"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// backendCloseTimeout is how long the backend has to answer a close frame.
const backendCloseTimeout = 2 * time.Second

// errBadMessage ends a backend connection.
var errBadMessage = errors.New("invalid message from the backend")

// backend is the connection to the backend, and the attempts to make one. One goroutine at a time dials or reads, and the
// forwarding worker alone writes messages.
type backend struct {
	*env
	client   *client
	recorder *recorder
	tracker  *tracker
	holder   *holder
	follower *follower
	outbox   *outbox
	backlog  *backlog

	target Target // only the goroutine that dials uses its Header

	// The monitor guards the fields below.
	conn                *socket.Conn // nil while none is connected
	dialing, forwarding bool         // which goroutines run
	backingOff          bool         // the last connection or handshake has failed
	closing             bool         // nothing more is claimed or forwarded
	unique, resumes     bool         // what the backend's HeaderResume says
	received            int          // messages of a raw backend's current connection
	dropping            bool         // the rest of a raw backend's connection is discarded
	standIn             *standIn     // of the last connection

	ticket               *scheduler.Ticket // of the last connection; nil before the first
	commandAt, messageAt time.Time         // when the last command was forwarded, and the last message received, without heartbeats
	answerAt             time.Time         // of the first command since the backend was last silent
	name                 string            // of the last connection's backend among a route's, or ""
	commandSentLast      bool              // no message has followed the last command
}

// Connected reports whether there is a connection.
func (b *backend) Connected() bool { return b.conn != nil }

// TakesCommands reports whether the recorder may claim commands for the connection.
func (b *backend) TakesCommands() bool { return b.conn != nil && !b.closing }

// Busy reports whether the backend is being dialled or sent commands.
func (b *backend) Busy() bool { return b.dialing || b.forwarding }

// BackingOff reports whether the last connection or handshake has failed.
func (b *backend) BackingOff() bool { return b.backingOff }

// UniqueIDs reports whether the backend's message IDs identify duplicates.
func (b *backend) UniqueIDs() bool { return b.unique }

// Resumes reports whether the backend resends what an earlier connection has lost.
func (b *backend) Resumes() bool { return b.resumes }

// ReportHold reports to the scheduler whether the connection is held without a client.
func (b *backend) ReportHold() {
	if b.holder.Away() {
		b.ticket.Hold(b.holder.Evict)
	} else {
		b.ticket.EndHold()
	}
}

// read reads until the connection ends or a message is invalid, and closes the connection.
func (b *backend) read(conn *socket.Conn, generation int64) error {
	defer conn.Abort()
	var invalid error
	use := func(kind websocket.MessageType, data []byte) {
		if b.raw {
			b.onRawMessage(conn, kind, data, generation)
		} else {
			invalid = b.onMessage(conn, kind, data, generation)
		}
	}
	awaitMemory := func() {
		b.mon.Lock()
		defer b.mon.Unlock()
		b.mon.Pause(conn, b.mustWait)
	}
	for invalid == nil {
		err := conn.Read(awaitMemory, use)
		if errors.Is(err, websocket.ErrMessageTooBig) {
			invalid = fmt.Errorf("a message must have at most %d bytes (AQUIFER_WS_MAX_MESSAGE_BYTES)", b.dialer().MaxMessageBytes)
		} else if err != nil {
			return err
		}
	}
	b.Warn("websocket backend sent an invalid message", "backend", b.target.Host, "error", invalid)
	conn.Close(websocket.StatusProtocolError, errBadMessage.Error())
	return fmt.Errorf("%w: %w", errBadMessage, invalid)
}

func (b *backend) onMessage(conn *socket.Conn, kind websocket.MessageType, data []byte, generation int64) error {
	e, err := parse(kind, data, (*protocol.Envelope).CheckBackend)
	if err != nil {
		return err
	}
	if e.Type == protocol.TypeCapacity {
		b.Scheduler.Advertise(b.target.Host, e.MaxConnections, e.ConnectRPS)
		return nil
	}
	b.mon.Lock()
	defer b.mon.Unlock()
	b.noteMessage()
	b.recorder.Enqueue(entryOf(transcript.FromBackend, &e, generation))
	if !socket.IsLarge(data) { // otherwise the session would keep the buffer's memory while it waits
		b.mon.Pause(conn, b.mustWait)
	}
	return nil
}

// onRawMessage records a raw backend's message as an event.
func (b *backend) onRawMessage(conn *socket.Conn, kind websocket.MessageType, data []byte, generation int64) {
	e := protocol.Envelope{Type: protocol.TypeEvent, Payload: protocol.RawPayload(data, kind == websocket.MessageBinary)}
	b.mon.Lock()
	defer b.mon.Unlock()
	b.mon.Pause(conn, b.mustWait)
	b.dropping = b.dropping || b.clientsBehind()
	if b.dropping {
		return // the session is ending, and its marker stands for these messages
	}
	switch role := b.trackMessage(heartbeats.FromBackend, e.Payload); {
	case role == heartbeats.Other:
		b.noteMessage()
	case role == heartbeats.Ping && !b.onPing():
		return
	}
	if b.holder.Away() {
		b.backlog.AddUnseen(len(e.Payload))
	}
	b.received++
	e.MessageID = strconv.Itoa(b.received)
	b.recorder.Enqueue(entryOf(transcript.FromBackend, &e, generation))
}

func (b *backend) noteMessage() {
	b.messageAt, b.commandSentLast = time.Now(), false
	b.ticket.Touch(b.messageAt)
}

// mustWait reports whether the store or the client is too far behind to read another message.
func (b *backend) mustWait() bool {
	if b.recorder.EventsFull() {
		return true
	}
	return !b.life.Ending() && b.clientsBehind()
}

// clientsBehind reports whether so much is undelivered that the reader must stop.
func (b *backend) clientsBehind() bool {
	if b.bypass.Active() {
		return b.client.NoticesFull()
	}
	unrecorded := b.recorder.UnrecordedEvents()
	if b.backlog.NearTrimming(unrecorded.bytes) {
		return true
	}
	return b.raw && b.backlog.Reaches(b.HoldBytes, b.HoldEntries-unrecorded.count)
}

// StartForwarding starts the forwarding worker if the outbox has commands, unless it runs.
func (b *backend) StartForwarding() {
	if !b.forwarding && b.outbox.Len() > 0 {
		b.mon.StartWorker(&b.forwarding, b.forward)
	}
}

// forward writes an overdue pong, or the next command. A command whose write fails has not arrived whole, and stays for the next connection.
func (b *backend) forward() bool {
	if b.TakesCommands() && b.standIn.owesPong() {
		return b.forwardPong()
	}
	if !b.TakesCommands() || b.outbox.Len() == 0 {
		return false
	}
	conn, e := b.conn, b.outbox.First().Envelope()
	b.standIn.pageAt = time.Now()
	role := b.trackMessage(heartbeats.FromPage, e.Payload)
	if role == heartbeats.Other {
		if b.commandAt.IsZero() || b.Silent() || b.Ticking() {
			b.answerAt = time.Now()
		}
		b.commandAt, b.commandSentLast = time.Now(), true
		b.ticket.Touch(b.commandAt)
	}
	var err error
	switch {
	case role == heartbeats.Pong && !b.standIn.takePong(): // the node or another tab has answered
	case b.raw:
		b.mon.Unlocked(func() { err = sendRaw(conn, e.Payload) })
	default:
		b.mon.Unlocked(func() { err = conn.Send(&e) })
	}
	if err != nil {
		return false // the reader takes what the backend sent before, and then sees the end too
	}
	written := b.outbox.Shift()
	b.recorder.Forwarded(&written)
	b.bypass.Forwarded(&written)
	return true
}

// Close ends the connection for good. It blocks until the last messages are recorded, and reports the unanswered commands.
func (b *backend) Close() {
	b.closing = true
	if b.conn != nil {
		b.closeHandshake(b.conn)
	}
	b.mon.Await(func() bool { return b.conn == nil && !b.dialing && b.recorder.Idle() })
	b.outbox.Clear()
	b.client.ReportMaybeExecuted(b.outbox.TakeUnanswered()...)
}

// closeHandshake starts the closing handshake and blocks until its end. The reader records what arrives until then.
func (b *backend) closeHandshake(conn *socket.Conn) {
	frame := b.life.Outcome().clientClose
	if frame == nil {
		frame = &websocket.CloseError{Code: websocket.StatusGoingAway}
	}
	timeout := time.AfterFunc(backendCloseTimeout, conn.Abort)
	defer timeout.Stop()
	b.mon.Unlocked(func() { _ = conn.SendClose(frame.Code, frame.Reason) }) // after an error the reader ends too
	b.mon.Await(func() bool { return b.conn == nil })
}

// Abort closes the connection without a handshake. The caller must not hold the monitor.
func (b *backend) Abort() {
	b.mon.Lock()
	conn := b.conn
	b.mon.Unlock()
	if conn != nil {
		conn.Abort()
	}
}
