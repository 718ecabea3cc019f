package session

import (
	"errors"
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/replay"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// contendedPageBytes is about the size of a page of large entries while memory is short. The smaller the pages are, the
// more clients can show at once whether they read.
const contendedPageBytes = 64 << 10

// Notify queues an unrecorded message.
func (c *client) Notify(e protocol.Envelope) {
	if e.Type == protocol.TypeError {
		c.Metrics.errors.WithLabelValues(string(e.Reason)).Inc()
	}
	if !c.left {
		c.merge.Notify(e)
		c.noticeBytes += len(e.Payload)
		c.StartDelivery()
	}
}

// ReportMaybeExecuted queues an error for each claimed command that will not be answered.
func (c *client) ReportMaybeExecuted(commands ...transcript.Command) {
	for _, command := range commands {
		c.Notify(protocol.Envelope{
			Type: protocol.TypeError, MessageID: command.MessageID, StreamID: command.Cursor, Reason: protocol.ReasonMaybeExecuted,
		})
	}
}

// Publish queues the entries of a recorded batch. The caller then calls StartDelivery.
func (c *client) Publish(bounds transcript.Bounds, entries []transcript.Entry) {
	if !c.left {
		c.dropOnGap(c.merge.Live(bounds, entries))
		c.watchStall()
	}
}

// Acknowledge queues command_recorded behind the command's entry. The caller then calls StartDelivery.
func (c *client) Acknowledge(id string, at protocol.Cursor) {
	if !c.left {
		c.merge.NotifyAfter(at, protocol.Envelope{Type: protocol.TypeCommandRecorded, MessageID: id, StreamID: at})
	}
}

// ExpectLargePages makes the next read of the transcript wait for memory.
func (c *client) ExpectLargePages() { c.largePages = true }

// Newest returns the newest position that the replay has seen.
func (c *client) Newest() protocol.Cursor { return c.merge.Newest() }

// BufferedBytes returns the size of the entries that wait for the socket or are being written.
func (c *client) BufferedBytes() int { return c.merge.Bytes() + c.noticeBytes + c.writing }

// NoticesFull reports whether an unrecorded backend must wait for the client. It leaves room for the confirmations of commands.
func (c *client) NoticesFull() bool {
	waiting := load{2 * c.merge.Notices(), c.noticeBytes}
	return waiting.full() || waiting.crowds(c.EventMemory)
}

// UpToDate reports whether the client is connected and needs nothing more from the store.
func (c *client) UpToDate() bool { return !c.left && c.merge.Complete() }

// Started reports whether Start has been called.
func (c *client) Started() bool { return c.merge != nil }

// Wake delivers what another writer has appended. It may be called before Start.
func (c *client) Wake() {
	if c.merge == nil {
		c.stale = true
		return
	}
	c.merge.Wake()
	c.StartDelivery()
}

// StartDelivery starts the delivery worker, unless it runs.
func (c *client) StartDelivery() {
	if !c.delivering && !c.left {
		c.mon.StartWorker(&c.delivering, c.deliver)
	}
}

// deliver writes the next message, or reads the next page of the transcript. It reports whether there may be more to do.
func (c *client) deliver() bool {
	cutShort := c.life.Ending() && !c.life.Outcome().flush
	if c.left || cutShort {
		return false
	}
	if update := c.jobs.Take(); update != nil {
		return c.send(update) == nil
	}
	if c.jobs.Delays(c.merge.NextID()) {
		return c.jobs.Ready()
	}
	e, ok := c.merge.Next()
	if !ok {
		c.confirmReports()
		return c.catchUp() || c.jobs.Ready()
	}
	position, size := e.StreamID, len(e.Payload)
	err := c.send(&e)
	switch {
	case err != nil: // the reader takes what the client sent before, and then ends the session
	case e.State == protocol.StateReplayComplete:
		c.jobs.Begin()
	case e.MovesCursor():
		c.backlog.Deliver(position, size)
		if strings.HasPrefix(e.MessageID, protocol.PrefixJob) {
			c.markRead(position)
		}
	case e.Reason == protocol.ReasonMaybeExecuted && !c.bypass.Active():
		c.unconfirmed = append(c.unconfirmed, e.MessageID)
	}
	return err == nil
}

// send writes a message of the merge. It blocks.
func (c *client) send(e *protocol.Envelope) (err error) {
	position := e.StreamID
	e.StreamID = c.merge.StreamID(position)
	c.writing = len(e.Payload)
	_, unrecorded := SpanOf(position)
	if unrecorded {
		c.noticeBytes -= c.writing
	}
	switch {
	case c.writing > budget.FreeBytes && !unrecorded:
		err = c.sendLarge(e, position)
	case c.merge.Ready() && !c.jobs.Delays(c.merge.NextID()):
		c.beginWrite()
		c.mon.Unlocked(func() { err = c.conn.SendMore(e) })
	default:
		c.beginWrite()
		c.mon.Unlocked(func() { err = c.conn.Send(e) })
	}
	c.writing = 0
	c.stall.sending = false
	return err
}

// catchUp reads from the store what the merge is missing. It reports whether there may be more to deliver.
func (c *client) catchUp() bool {
	request, needed := c.merge.Request()
	if !needed || c.recorder.Stopped() {
		return false
	}
	limit, reserves := c.ReadBatch, c.largePages
	if reserves && c.entryBytes > 0 && c.EventMemory.Contended() {
		limit = min(limit, 1+contendedPageBytes/c.entryBytes)
	}
	if reserves {
		release := c.recorder.ReservePage(c.EventMemory)
		defer release()
	}
	g := c.Live
	if c.merge.Replaying() {
		g = c.Replays
	}
	page, err := c.readPage(g, request.After, limit)
	if c.bypass.Active() {
		return true
	}
	if err != nil {
		c.recorder.Fail(err)
		return false
	}
	if c.tracker.EndIfReplaced(page.Connections) {
		return false
	}
	c.jobs.Follow(page.Live)
	size := sizeOf(page.Entries)
	c.largePages = size > budget.FreeBytes
	c.entryBytes = size / max(len(page.Entries), 1)
	if c.largePages && !reserves && c.EventMemory.Contended() { // the next step waits for memory, and reads it again
		c.merge.Wake()
		return true
	}
	if !c.left {
		c.dropOnGap(c.merge.Page(request, page))
	}
	if c.tracker.Differs(page.Connections) && !c.readOnly {
		c.recorder.Sync() // a page may be older than the last receipt, so it is only a hint
	}
	return true
}

// dropOnGap drops the client if the merge has returned an error. The client's next handshake explains the gap.
func (c *client) dropOnGap(err error) {
	switch {
	case errors.Is(err, replay.ErrTrimmed):
		c.Drop(tryAgain(protocol.ReasonSlowReader))
	case err != nil:
		c.Drop(tryAgain(protocol.ReasonReplayGap))
	}
}

// confirmReports settles the commands that were reported as maybe_executed once a pong proves that the client has the reports.
// Until then every new socket reports them again.
func (c *client) confirmReports() {
	ids := c.unconfirmed
	if len(ids) == 0 {
		return
	}
	c.unconfirmed = nil
	c.mon.Spawn(func() {
		if err := c.conn.Ping(); err != nil {
			return
		}
		c.mon.Lock()
		defer c.mon.Unlock()
		c.recorder.Settle(ids)
	})
}
