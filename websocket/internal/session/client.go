package session

import (
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// client is the client's socket. Its goroutines are the reader and the delivery worker, which alone writes messages.
type client struct {
	*env
	recorder *recorder
	tracker  *tracker
	holder   *holder
	backlog  *backlog
	jobs     *liveJobs // nil unless Session.ShowJobs has preceded Start

	// Start sets these two, and they never change.
	conn   *socket.Conn
	onLeft func()

	departure departure // the reader owns it

	// The monitor guards the fields below.
	merge       *replay.Merge // nil before Start
	stale       bool          // the store has signalled an append before Start
	delivering  bool          // the delivery worker runs
	writing     int           // the size of the payload that is being written
	noticeBytes int           // the payloads among the notices, which only the bypass sends
	largePages  bool          // the next page of the transcript is likely to be large
	entryBytes  int           // the mean size of the last page's entries, or 0
	stall       stallWatch
	unconfirmed []string // the IDs whose maybe_executed was written
	draining    bool
	left        bool // the session continues without its client
}

// Start begins to read from conn, and prepares the replay after a cursor. onLeft is called if the session outlives the socket.
func (c *client) Start(conn *socket.Conn, after protocol.Cursor, bounds transcript.Bounds, partial bool, onLeft func()) {
	c.conn, c.onLeft = conn, onLeft
	if c.site.Confirms {
		c.departure = neverResumes
	}
	c.backlog.Deliver(after, 0)
	if bounds == (transcript.Bounds{}) { // there is no transcript to replay
		c.merge = new(replay.Merge)
	} else {
		c.merge = replay.New(after, bounds, maxQueueBytes)
		if partial {
			c.merge.ReportStart()
		}
	}
	c.merge.Commands = c.site.Commands
	c.largePages = bounds.Newest > after.Seq
	if c.stale || (c.jobs != nil && bounds != transcript.Bounds{}) { // only a page lists the live jobs
		c.merge.Wake()
	}
	onDead := func() { c.lockAndDrop(clientGone) }
	onStall := func() { c.lockAndDrop(tryAgain(protocol.ReasonSlowReader)) }
	conn.Monitor(onDead, onStall)
	c.mon.Spawn(c.read)
}

func (c *client) read() {
	awaitMemory := func() {
		c.mon.Lock()
		defer c.mon.Unlock()
		c.mon.Pause(c.conn, c.mustWait)
	}
	for {
		if err := c.conn.Read(awaitMemory, c.onMessage); err != nil {
			c.lockAndDrop(c.site.clientEnded(err, c.departure.isFinal(err)))
			return
		}
	}
}

func (c *client) onMessage(kind websocket.MessageType, data []byte) {
	e, err := parse(kind, data, checkCommand)
	if c.atSite() && c.updateDeparture(&e) {
		return
	}
	if err == nil && e.Type == protocol.TypeCancel {
		c.cancelJob(e.JobID)
		return
	}
	if err == nil && c.raw {
		_, _, err = protocol.RawMessage(e.Payload)
	}
	c.mon.Lock()
	defer c.mon.Unlock()
	if !socket.IsLarge(data) { // a large message has waited before it took its memory
		c.mon.Pause(c.conn, c.mustWait)
	}
	switch {
	case c.life.Ending() || c.left: // the client gets no command_recorded, so it sends the command again on its next socket
	case err != nil:
		c.reject(e.MessageID, protocol.ReasonInvalidMessage, err.Error())
	case c.readOnly:
		c.reject(e.MessageID, protocol.ReasonInvalidMessage, "the socket has no backend, so it takes no commands")
	case e.Type == protocol.TypeRelay && !c.bypass.Active():
		c.reject(e.MessageID, protocol.ReasonInvalidMessage, `type must be "command" while the socket is recorded, got "relay"`)
	case c.draining && !c.bypass.Active() && !c.site.OneConnection: // see Drain
		c.reject(e.MessageID, protocol.ReasonDraining, "the node is shutting down; send the command again after reconnecting")
	default:
		c.recorder.Enqueue(entryOf(transcript.FromClient, &e, 0))
	}
}

// mustWait reports whether too much is waiting to take another command.
func (c *client) mustWait() bool {
	full := c.merge.Notices() >= maxQueueLength || c.recorder.CommandsFull()
	return full && !c.life.Ending() && !c.left
}

// reject responds to a message that is not recorded.
func (c *client) reject(id string, reason protocol.Reason, detail string) {
	if len(id) > protocol.MaxIDBytes {
		id = ""
	}
	c.Notify(protocol.Envelope{Type: protocol.TypeError, MessageID: id, Reason: reason, Detail: detail})
}

// Drain sends status, and from then on rejects the commands that a later socket can send again.
func (c *client) Drain(status protocol.Envelope) {
	c.draining = true
	c.Notify(status)
}

func (c *client) lockAndDrop(e ending) {
	c.mon.Lock()
	defer c.mon.Unlock()
	c.Drop(e)
}

// Drop ends the socket. The session ends with it, unless it is a holder whose client may return.
func (c *client) Drop(e ending) {
	if c.left {
		return
	}
	if !c.holder.CanOutliveClient() || e.clientClose != nil {
		c.life.End(e)
		return
	}
	c.left = true
	c.jobs.Stop()
	c.merge.Discard()
	c.recorder.Account()
	c.mon.Spawn(func() {
		linger := time.AfterFunc(lingerTimeout, c.conn.Abort)
		defer linger.Stop()
		c.mon.Lock()
		c.closeAfterDelivery(func() ending { return e })
		c.mon.Unlock()
		c.onLeft()
	})
	c.holder.ClientLeft()
	c.mon.Broadcast()
}

// Left reports whether the session continues without its client.
func (c *client) Left() bool { return c.left }

// Close closes the socket with the session's ending, unless the client has left. It blocks.
func (c *client) Close() {
	if !c.left {
		c.closeAfterDelivery(c.life.Outcome)
	}
}

// closeAfterDelivery closes the socket after its last message. The ending may change until then. It blocks.
func (c *client) closeAfterDelivery(current func() ending) {
	if current().code == 0 {
		c.mon.Unlocked(c.conn.Abort)
	}
	c.jobs.Stop()
	c.mon.Await(func() bool { return !c.delivering })
	c.life.Finalize()
	e := current()
	if e.code == protocol.CloseTryAgainLater {
		position := protocol.Envelope{Reason: protocol.Reason(e.reason), StreamID: c.merge.StreamID(c.backlog.Delivered())}
		e.reason = string(position.AppendJSON(nil))
	}
	c.mon.Unlocked(func() {
		c.Metrics.closes.WithLabelValues(e.cause).Inc()
		if e.code != 0 {
			c.conn.Close(e.code, e.reason)
		}
		c.conn.Abort()
	})
}

// Abort closes the socket without a handshake. The caller must not hold the monitor.
func (c *client) Abort() { c.conn.Abort() }
