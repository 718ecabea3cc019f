package socket

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
)

// bufferGrowth is the factor by which the buffer of a large message grows.
const bufferGrowth = 4

// IsLarge reports whether Read has called beforeLarge for a message.
func IsLarge(data []byte) bool { return len(data) >= budget.FreeBytes }

// Read waits for a message and passes it to use, which must not retain the data. Before it takes memory for a large message, it
// calls beforeLarge, which may be nil and may block.
func (c *Conn) Read(beforeLarge func(), use func(kind websocket.MessageType, data []byte)) error {
	kind, r, err := c.ws.Reader(context.Background())
	if err != nil {
		return err
	}
	b := buffers.Get().(*bytes.Buffer)
	defer recycle(b)
	pipedSize := 0
	if c.pipeTo != nil { // the library reads less than FreeBytes ahead, so the latest frame is that of a large message
		pipedSize = c.stream.frames.size
	}
	data, complete, err := readStart(r, b)
	if err == nil && !complete && pipedSize > 0 {
		c.missed.Store(0)
		return c.pipe(io.MultiReader(bytes.NewReader(data), r), pipedSize)
	}
	if err == nil && IsLarge(data) && beforeLarge != nil {
		beforeLarge()
	}
	if err == nil && !complete {
		defer c.lease.Set(0)
		data, err = c.readRest(r, data)
	}
	if err != nil {
		return err
	}
	c.missed.Store(0)
	if c.received.Add(1) > quietMessages {
		use(kind, data)
		return nil
	}
	// Parsing would double the reader's stack for good, which is a quarter of an idle session's memory.
	// A quiet connection can afford a goroutine for each message instead.
	var parser sync.WaitGroup
	message := data // captured by value, so that data stays on the stack
	parser.Go(func() { use(kind, message) })
	parser.Wait()
	return nil
}

// readStart reads up to budget.FreeBytes into b. complete means that the message is shorter.
func readStart(r io.Reader, b *bytes.Buffer) (data []byte, complete bool, err error) {
	for err == nil && !complete && b.Len() < budget.FreeBytes {
		b.Grow(bytes.MinRead)
		free := b.AvailableBuffer()
		free, complete, err = fill(r, free[:0:min(cap(free), budget.FreeBytes-b.Len())])
		b.Write(free)
	}
	return b.Bytes(), complete, err
}

// readRest reads a large message after its start, and leaves its memory in c.lease.
func (c *Conn) readRest(r io.Reader, data []byte) (_ []byte, err error) {
	for complete := false; err == nil && !complete; {
		size := min(bufferGrowth*int64(len(data)), max(c.maxBytes, int64(len(data)))+1) // one more byte finds the end
		c.SetPaused(true)
		granted := c.lease.Grow(c.closed, size)
		c.SetPaused(false)
		if !granted {
			return nil, net.ErrClosed
		}
		data, complete, err = c.fillSteadily(r, append(make([]byte, 0, size), data...))
	}
	c.lease.Set(int64(cap(data)))
	return data, err
}

// fillSteadily is fill for a peer that must keep making progress.
func (c *Conn) fillSteadily(r io.Reader, data []byte) (_ []byte, complete bool, err error) {
	for err == nil && !complete && len(data) < cap(data) {
		var step []byte
		stop := c.abortIfSlow()
		step, complete, err = fill(r, data[:len(data):min(len(data)+progressBytes, cap(data))])
		stop()
		data = data[:len(step)]
	}
	return data, complete, err
}

// abortIfSlow aborts the connection if it is still reading after readStallTime while other messages need its memory.
func (c *Conn) abortIfSlow() (stop func()) {
	var mu sync.Mutex // guards timer, which is nil after stop
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(readStallTime, func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil && c.memory.Contended() {
			_ = c.stream.Close() // the read fails, and the owner calls Abort
		} else if timer != nil {
			timer.Reset(readStallTime)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

// fill appends to data until it is full or the message is complete.
func fill(r io.Reader, data []byte) (_ []byte, complete bool, err error) {
	for err == nil && len(data) < cap(data) {
		var n int
		n, err = r.Read(data[len(data):cap(data)])
		data = data[:len(data)+n]
	}
	if err == io.EOF { // a wrapped EOF is a broken connection
		return data, true, nil
	}
	return data, false, err
}
