package socket

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/coder/websocket"
)

// The first bytes of the control frames that are written past the library (RFC 6455, section 5.5).
const closeFrame, pongFrame = 0x88, 0x8A

// maxPongBytes bounds the pongs that wait for a write. Further pings get none.
const maxPongBytes = 4 << 10

func (c *Conn) appendControlFrame(b []byte, kind byte, payload []byte) []byte {
	if !c.masks {
		return append(append(b, kind, byte(len(payload))), payload...)
	}
	const masked = 0x80
	var mask [4]byte
	_, _ = rand.Read(mask[:]) // never fails
	b = append(append(b, kind, masked|byte(len(payload))), mask[:]...)
	for i, p := range payload {
		b = append(b, p^mask[i%len(mask)])
	}
	return b
}

// SendClose starts the closing handshake of a dialled connection while no write is in progress. Read goes on returning the
// messages that the server sent before it saw the close frame. The library's Close would discard them.
func (c *Conn) SendClose(code websocket.StatusCode, reason string) error {
	payload := append(binary.BigEndian.AppendUint16(nil, uint16(code)), reason...)
	return c.stream.writeLast(c.appendControlFrame(nil, closeFrame, payload))
}

// onPing queues a pong behind the message that is being written. The library would end the connection if that took 5 s.
func (c *Conn) onPing(_ context.Context, payload []byte) (libraryResponds bool) {
	c.pongMu.Lock()
	defer c.pongMu.Unlock()
	if len(c.pongs) == 0 {
		go c.sendPongs()
	}
	if len(c.pongs) < maxPongBytes {
		c.pongs = c.appendControlFrame(c.pongs, pongFrame, payload)
	}
	return false
}

func (c *Conn) sendPongs() {
	c.writer <- struct{}{}
	defer func() { <-c.writer }()
	c.pongMu.Lock()
	pongs := c.pongs
	c.pongs = nil
	c.pongMu.Unlock()
	_, _ = c.stream.Write(pongs) // the reader notices a broken connection
}
