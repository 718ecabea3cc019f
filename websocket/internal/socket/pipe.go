package socket

import (
	"bytes"
	"encoding/binary"
	"io"
)

// PipeLargeTo makes Read pass a large text message straight to an accepted connection, a chunk at a time. So a peer
// that does not read holds no memory of the budget. It must precede the first Read of a dialled connection.
func (c *Conn) PipeLargeTo(to *Conn) {
	c.pipeTo = to
	c.stream.frames = new(frameScanner)
}

// pipe passes on a message of size bytes. It returns only an error of the read.
func (c *Conn) pipe(message io.Reader, size int) error {
	left := size
	// If the write fails, the reader of that connection notices.
	_ = c.pipeTo.writeChunks(func(buffer []byte) ([]byte, error) {
		if left == 0 {
			return nil, nil
		}
		c.SetPaused(false)
		defer c.SetPaused(true)
		chunk, first := buffer[:min(len(buffer), left)], left == size
		if _, err := io.ReadFull(message, chunk); err != nil {
			return nil, err
		}
		left -= len(chunk)
		switch {
		case c.pipeTo.compresses:
			return compressedFragment(chunk, first, left == 0), nil
		case first:
			return append(appendHeader(nil, finalBit|textOpcode, size), chunk...), nil
		}
		return chunk, nil
	})
	c.SetPaused(false)
	_, err := io.Copy(io.Discard, message)
	return err
}

// compressedFragment returns one frame of a message whose compressed size is not known yet.
func compressedFragment(chunk []byte, first, last bool) []byte {
	var flags byte
	blocks := compress(chunk)
	if first {
		flags |= compressedBit | textOpcode
	}
	if last {
		flags |= finalBit
		blocks = bytes.TrimSuffix(blocks, []byte(flateTail))
	}
	return append(appendHeader(nil, flags, len(blocks)), blocks...)
}

// frameScanner follows the frames that a server sends, because the library does not report a message's size.
type frameScanner struct {
	header []byte // as far as it has arrived
	left   int    // of the current frame's payload
	size   int    // of the latest frame if it is a whole uncompressed text message, or else 0
}

func (f *frameScanner) scan(p []byte) {
	for len(p) > 0 {
		if f.left > 0 {
			n := min(f.left, len(p))
			f.left -= n
			p = p[n:]
			continue
		}
		f.header = append(f.header, p[0])
		p = p[1:]
		switch h := f.header; {
		case len(h) == 2 && h[1] < 126:
			f.left = int(h[1])
		case len(h) == 4 && h[1] == 126:
			f.left = int(binary.BigEndian.Uint16(h[2:]))
		case len(h) == 10:
			f.left = int(binary.BigEndian.Uint64(h[2:]))
		default:
			continue
		}
		f.size = 0
		if f.header[0] == finalBit|textOpcode {
			f.size = f.left
		}
		f.header = f.header[:0]
	}
}
