package socket

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"math"
	"net"
	"sync"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The library keeps a message in memory until the peer has taken all of it. So a large one is framed here, and written
// past the library, from a source that can free it meanwhile.

const (
	// The parts of a frame's first byte (RFC 6455, section 5.2, and RFC 7692).
	finalBit, compressedBit, textOpcode = 0x80, 0x40, 0x01
	// flateTail ends a flushed block, and is not sent.
	flateTail = "\x00\x00\xff\xff"
)

var compressors = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	return w
}}

// Frames returns the bytes that carry an envelope on an accepted connection. It takes the payload from e, so that only
// two copies exist at a time.
func (c *Conn) Frames(e *protocol.Envelope) []byte {
	text := e.AppendJSON(make([]byte, 0, len(e.Payload)+512))
	e.Payload = nil
	var frames []byte
	if !c.compresses {
		frames = make([]byte, 0, len(text)+len(text)/1024+16) // with the headers of parts
	}
	add := func(message []byte) error {
		frames = c.appendTextFrame(frames, message)
		return nil
	}
	if c.parts {
		_ = eachPart(text, add)
	} else {
		_ = add(text)
	}
	return frames
}

func (c *Conn) appendTextFrame(b, message []byte) []byte {
	flags := byte(finalBit | textOpcode)
	if c.compresses {
		flags |= compressedBit
		message = bytes.TrimSuffix(compress(message), []byte(flateTail))
	}
	return append(appendHeader(b, flags, len(message)), message...)
}

func appendHeader(b []byte, flags byte, size int) []byte {
	switch {
	case size < 126:
		return append(b, flags, byte(size))
	case size <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, flags, 126), uint16(size))
	}
	return binary.BigEndian.AppendUint64(append(b, flags, 127), uint64(size))
}

// compress returns blocks that refer to no earlier ones, and end with flateTail.
func compress(data []byte) []byte {
	var out bytes.Buffer
	w := compressors.Get().(*flate.Writer)
	defer compressors.Put(w)
	w.Reset(&out)
	_, _ = w.Write(data) // a Buffer never fails
	_ = w.Flush()
	return out.Bytes()
}

// WriteFrames writes the size bytes of Frames. fill copies those at an offset into a small buffer, which is all that a
// blocked write holds.
func (c *Conn) WriteFrames(size int, fill func(chunk []byte, offset int) error) error {
	offset := 0
	return c.writeChunks(func(buffer []byte) ([]byte, error) {
		chunk := buffer[:min(len(buffer), size-offset)]
		if len(chunk) == 0 {
			return nil, nil
		}
		err := fill(chunk, offset)
		offset += len(chunk)
		return chunk, err
	})
}

// writeChunks writes the frames of one message, until next returns nil. next may use the buffer. After an error the
// connection is closed, because it may be within a frame.
func (c *Conn) writeChunks(next func(buffer []byte) ([]byte, error)) error {
	c.beginMessage()
	defer c.endMessage()
	s := c.stream
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if c.closing.Load() { // no message may follow a close frame
		return net.ErrClosed
	}
	err := s.flush()
	for buffer := make([]byte, progressBytes); err == nil; {
		var chunk []byte
		chunk, err = next(buffer)
		switch {
		case err != nil:
		case chunk == nil:
			return nil
		default:
			_, err = s.send(chunk)
		}
	}
	_ = s.Close() // the read fails, and the owner calls Abort
	return err
}
