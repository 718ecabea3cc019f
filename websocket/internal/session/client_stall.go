package session

import (
	"errors"
	"hash/crc32"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// A client that does not read must not hold memory that other sessions wait for. All that it waits for is in the
// transcript. So if its write makes no progress while others wait for memory, it frees its buffered entries and the
// message that is half written. It reads them again when the write continues.

const (
	// firstStallTime is how long a write may make no progress before the client frees its memory. The time doubles with
	// each stall up to maxStallTime, so that a slow reader does not read a message again for each chunk.
	firstStallTime = 50 * time.Millisecond
	maxStallTime   = 800 * time.Millisecond
	// stallPoll is how often a stalled client checks whether its memory is needed.
	stallPoll = 250 * time.Millisecond
)

var errMessageGone = errors.New("the transcript no longer has the message that is being written")

// stallWatch is the part of a client that notices a stalled write. The monitor guards it.
type stallWatch struct {
	sending  bool // the delivery worker is in a write
	progress int  // counts the messages and chunks that were begun
	watching bool // a check is scheduled
	stalls   int  // how often the client has freed its memory

	frames   []byte // of the large message that is being written; nil after a stall
	checksum uint32 // of the frames that were freed
}

// watchStall schedules a check if a write holds memory of the budget.
func (c *client) watchStall() {
	if c.stall.sending && !c.stall.watching && c.BufferedBytes() > budget.FreeBytes {
		c.checkStallAfter(min(firstStallTime<<min(c.stall.stalls, 8), maxStallTime))
	}
}

func (c *client) checkStallAfter(wait time.Duration) {
	c.stall.watching = true
	before := c.stall.progress
	time.AfterFunc(wait, func() {
		c.mon.Lock()
		defer c.mon.Unlock()
		c.stall.watching = false
		switch {
		case !c.stall.sending || c.stall.progress != before:
			c.watchStall()
		case c.recorder.Stopped() || c.bypass.Active(): // nothing can be read again
		case c.EventMemory.Awaited():
			c.freeMemory()
		default:
			c.checkStallAfter(stallPoll)
		}
	})
}

func (c *client) freeMemory() {
	c.stall.stalls++
	if c.merge.Rewind() {
		c.largePages = true
	}
	if c.stall.frames != nil {
		c.stall.checksum = crc32.ChecksumIEEE(c.stall.frames)
		c.stall.frames = nil
		c.writing = 0
	}
	c.recorder.Account()
}

// sendLarge writes the recorded message at a position, and takes its payload. It blocks.
func (c *client) sendLarge(e *protocol.Envelope, position protocol.Cursor) (err error) {
	c.encode(e)
	size, streamID := len(c.stall.frames), e.StreamID
	fill := func(chunk []byte, offset int) error {
		c.mon.Lock()
		defer c.mon.Unlock()
		if c.stall.frames == nil {
			if err := c.reload(position, streamID, size); err != nil {
				return err
			}
		}
		copy(chunk, c.stall.frames[offset:])
		c.beginWrite()
		return nil
	}
	c.mon.Unlocked(func() { err = c.conn.WriteFrames(size, fill) })
	c.stall.frames = nil
	return err
}

func (c *client) beginWrite() {
	c.stall.sending = true
	c.stall.progress++
	c.watchStall()
}

// encode replaces an envelope's payload with its frames. It blocks.
func (c *client) encode(e *protocol.Envelope) {
	var frames []byte
	c.mon.Unlocked(func() { frames = c.conn.Frames(e) })
	c.stall.frames = frames
	c.writing = len(frames)
}

// reload reads the frames that freeMemory has freed. If it cannot, it drops the client, which then resumes. It blocks.
func (c *client) reload(position, streamID protocol.Cursor, size int) error {
	c.stall.sending = false
	release := c.recorder.ReservePage(c.EventMemory)
	defer release()
	page, err := c.readPage(c.Live, protocol.Cursor{Epoch: position.Epoch, Seq: position.Seq - 1}, 1)
	if err != nil {
		c.Drop(tryAgain(protocol.ReasonStoreUnavailable))
		return err
	}
	if len(page.Entries) > 0 && page.Entries[0].Cursor == position {
		e := page.Entries[0].Envelope()
		e.StreamID = streamID
		c.encode(&e)
	}
	if len(c.stall.frames) != size || crc32.ChecksumIEEE(c.stall.frames) != c.stall.checksum {
		c.Drop(tryAgain(protocol.ReasonSlowReader))
		return errMessageGone
	}
	return nil
}
