package socket

import (
	"bytes"
	"context"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// A script sees neither pings nor the progress of a message. Heartbeats and parts show it that its connection is alive.
const (
	// heartbeatInterval is part of the protocol, because clients derive their timeouts from it.
	heartbeatInterval = 5 * time.Second
	// partBytes arrive within the clients' timeouts at 10 kbit/s.
	partBytes = 8 << 10
	// The first byte of a part. A whole message, which a bridge may insert between two parts, starts with neither.
	morePartsPrefix, lastPartPrefix = '+', '='
)

var heartbeatMessage = (&protocol.Envelope{Type: protocol.TypeHeartbeat}).AppendJSON(nil)

// startHeartbeats makes a heartbeat the first message, by which a client distinguishes a node from a front door.
func (c *Conn) startHeartbeats() {
	c.writer <- struct{}{}
	c.heartbeat = time.AfterFunc(heartbeatInterval, func() {
		c.writer <- struct{}{}
		c.sendHeartbeat()
	})
	go c.sendHeartbeat()
}

// sendHeartbeat releases c.writer. It bypasses Write, which would restart the stall timer of a waiting message.
func (c *Conn) sendHeartbeat() {
	defer func() { <-c.writer }()
	if c.ws.Write(context.Background(), websocket.MessageText, heartbeatMessage) == nil {
		c.heartbeat.Reset(heartbeatInterval)
	}
}

// writeParts writes text as several messages. The caller holds c.writer.
func (c *Conn) writeParts(text []byte) error {
	corked := c.stream.corked.Load()
	return eachPart(text, func(part []byte) error {
		c.stream.corked.Store(corked || part[0] == morePartsPrefix)
		return c.ws.Write(context.Background(), websocket.MessageText, part)
	})
}

// eachPart splits text into parts that are valid UTF-8, and adds their prefixes. use must not retain a part.
func eachPart(text []byte, use func(part []byte) error) error {
	b := buffers.Get().(*bytes.Buffer)
	defer recycle(b)
	write := func(prefix byte, part []byte) error {
		b.Reset()
		b.WriteByte(prefix)
		b.Write(part)
		return use(b.Bytes())
	}
	for len(text) > partBytes {
		end := partBytes
		for end > partBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		if err := write(morePartsPrefix, text[:end]); err != nil {
			return err
		}
		text = text[end:]
	}
	return write(lastPartPrefix, text)
}
