// Package socket adds to a WebSocket connection what a proxy needs on both of its sides: keepalive pings, detection of
// stalled writes, and buffers that an idle connection does not hold.
package socket

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	// writeStallTime is how long a write may make no progress before the peer counts as stalled. A slow peer's library and kernel
	// take data in steps of several hundred KB.
	writeStallTime = 30 * time.Second
	// readStallTime is the same for the read of a large message whose memory others need.
	readStallTime = 10 * time.Second
	// progressBytes is the least traffic by which a peer counts as slow rather than stalled.
	progressBytes = 16 << 10
	// maxMissedPongs is how many pings in a row may go unanswered.
	maxMissedPongs = 2
	// quietMessages is how many messages a connection may receive between two pings and still count as quiet.
	quietMessages = 32
	// maxPooledBytes keeps the buffers of large messages out of the pool.
	maxPooledBytes = 64 << 10
)

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func recycle(b *bytes.Buffer) {
	if b.Cap() <= maxPooledBytes {
		b.Reset()
		buffers.Put(b)
	}
}

// Options are the limits of a connection.
type Options struct {
	// MaxMessageBytes limits a received message after decompression.
	MaxMessageBytes int64
	PingInterval    time.Duration
	// Memory is where large received messages wait for memory. It may be nil.
	Memory *budget.Pool
	// Heartbeats and Parts are set for a client that has asked for heartbeats, and for long messages in parts.
	Heartbeats, Parts bool
}

// Conn is a WebSocket connection with one reader and one writer at a time. Its owner must call Abort or Close.
type Conn struct {
	ws       *websocket.Conn
	stream   *stream
	interval time.Duration
	maxBytes int64
	memory   *budget.Pool
	lease    budget.Lease  // of the message that is being read
	closed   chan struct{} // closed by Abort
	pipeTo   *Conn         // see PipeLargeTo
	masks    bool          // this end is the client
	writer   chan struct{} // a one-slot semaphore that keeps pongs out of a message

	heartbeats, parts bool // see Options
	compresses        bool // an accepted client has agreed to compression

	pongMu sync.Mutex
	pongs  []byte // frames that wait for writer

	// Set by Monitor.
	onDead                   func()
	pinger, stall, heartbeat *time.Timer

	missed          atomic.Int32 // pings without a pong since the peer was last heard
	received        atomic.Int64 // messages since the last ping
	paused, aborted atomic.Bool
	closing         atomic.Bool // Close was called
	inMessage       atomic.Bool // Write is running
	traffic         int64       // stream.traffic at the last keepAlive, which owns it
}

// newConn returns a Conn for a handshake. The caller must call attach after it.
func newConn(o Options) *Conn {
	return &Conn{
		interval: o.PingInterval, maxBytes: o.MaxMessageBytes, memory: o.Memory, lease: o.Memory.Lease(),
		closed: make(chan struct{}), writer: make(chan struct{}, 1), heartbeats: o.Heartbeats, parts: o.Parts,
	}
}

func (c *Conn) attach(ws *websocket.Conn, s *stream) *Conn {
	ws.SetReadLimit(c.maxBytes)
	c.ws, c.stream = ws, s
	return c
}

// Monitor starts the pings and must precede any write. onDead is called after the connection was aborted because the peer
// stopped answering them. onStall is called when a write makes no progress for writeStallTime; the write continues.
func (c *Conn) Monitor(onDead, onStall func()) {
	c.onDead = onDead
	c.stall = time.AfterFunc(writeStallTime, func() {
		if c.inMessage.Load() {
			onStall()
		}
	})
	c.stall.Stop()
	c.stream.onProgress = func() {
		if c.inMessage.Load() {
			c.stall.Reset(writeStallTime)
		}
	}
	c.pinger = time.AfterFunc(time.Hour, c.keepAlive)
	c.pinger.Reset(c.interval) // only now can keepAlive see the timer
	if c.heartbeats {
		c.startHeartbeats()
	}
}

func (c *Conn) keepAlive() {
	next := time.Now().Add(c.interval)
	c.received.Store(0)
	err := c.checkAlive()
	excused := errors.Is(err, context.DeadlineExceeded) && c.paused.Load()
	switch {
	case c.aborted.Load():
	case err == nil || excused || c.missed.Add(1) < maxMissedPongs:
		c.pinger.Reset(time.Until(next))
	default:
		c.Abort()
		c.onDead()
	}
}

// DeadTime returns the time within which a connection with that ping interval notices that a quiet peer has vanished.
func DeadTime(pingInterval time.Duration) time.Duration { return (maxMissedPongs + 1) * pingInterval }

// checkAlive pings the peer, unless its traffic shows that it is alive. A ping or its pong would wait behind that traffic. The kernel
// takes only a bounded amount for a peer that has vanished.
func (c *Conn) checkAlive() error {
	before := c.traffic
	if c.traffic = c.stream.traffic.Load(); c.traffic-before < progressBytes {
		return c.Ping()
	}
	c.missed.Store(0)
	return nil
}

// Ping returns nil once the peer has received everything written before.
func (c *Conn) Ping() error {
	ctx, cancel := context.WithTimeout(context.Background(), c.interval)
	defer cancel()
	err := c.ws.Ping(ctx)
	if err == nil {
		c.missed.Store(0)
	}
	return err
}

// SetPaused notes whether the reader is applying backpressure. Pongs are not read meanwhile, so they cannot be missed.
func (c *Conn) SetPaused(paused bool) { c.paused.Store(paused) }

// Send writes one envelope.
func (c *Conn) Send(e *protocol.Envelope) error {
	b := buffers.Get().(*bytes.Buffer)
	defer recycle(b)
	b.Grow(len(e.Payload) + 512)
	return c.Write(websocket.MessageText, e.AppendJSON(b.AvailableBuffer()))
}

// SendMore is Send for a caller that will send another message at once. This one may be held until then.
func (c *Conn) SendMore(e *protocol.Envelope) error {
	c.stream.corked.Store(true)
	defer c.stream.corked.Store(false)
	return c.Send(e)
}

// Write writes one message. After an error the peer has not received all of it.
func (c *Conn) Write(kind websocket.MessageType, data []byte) error {
	c.beginMessage()
	defer c.endMessage()
	if c.parts && len(data) > partBytes {
		return c.writeParts(data)
	}
	return c.ws.Write(context.Background(), kind, data)
}

func (c *Conn) beginMessage() {
	c.stall.Reset(writeStallTime)
	c.inMessage.Store(true)
	c.writer <- struct{}{}
}

func (c *Conn) endMessage() {
	<-c.writer
	c.inMessage.Store(false)
	c.stall.Stop()
}

// Close performs the closing handshake, which takes at most 10 s, and discards the messages that arrive meanwhile.
func (c *Conn) Close(code websocket.StatusCode, reason string) {
	c.closing.Store(true)
	_ = c.ws.Close(code, reason) // the connection is closed whether or not the peer answers
	c.Abort()
}

// Abort closes the connection without a handshake and interrupts all other calls.
func (c *Conn) Abort() {
	if !c.aborted.Swap(true) {
		close(c.closed)
	}
	_ = c.stream.Close() // first, because CloseNow waits for a closing handshake that is under way
	_ = c.ws.CloseNow()
	if c.pinger != nil {
		c.pinger.Stop()
	}
	if c.heartbeat != nil {
		c.heartbeat.Stop()
	}
}
