package dispatch

import (
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/buffers"
)

// packedBlockBytes is how much of a body is compressed at a time.
const packedBlockBytes = 4 << 10

// packedBody keeps the start of an event stream compressed while the rest arrives, which can take minutes. Events repeat most of
// their bytes, so this takes about a fifth of the memory.
type packedBody struct {
	room   int      // how many more bytes it keeps
	plain  bool     // the body is a document, which ends soon, so tail has all of it in a pooled buffer
	blocks [][]byte // each has packedBlockBytes, compressed
	tail   []byte
}

// add appends as much of p as there is room for.
func (b *packedBody) add(p []byte) {
	p = p[:min(len(p), b.room)]
	b.room -= len(p)
	if b.plain {
		b.tail = buffers.Append(b.tail, p)
		return
	}
	for len(p) > 0 {
		n := min(len(p), packedBlockBytes-len(b.tail))
		b.tail = append(slices.Grow(b.tail, packedBlockBytes-len(b.tail)), p[:n]...)
		p = p[n:]
		if len(b.tail) == packedBlockBytes {
			b.blocks, b.tail = append(b.blocks, pack(b.tail)), b.tail[:0]
		}
	}
}

// packBuffers holds the encoder's output, which needs room for the worst case.
var packBuffers = sync.Pool{New: func() any { return new([2 * packedBlockBytes]byte) }}

func pack(block []byte) []byte {
	buf, _ := packBuffers.Get().(*[2 * packedBlockBytes]byte)
	defer packBuffers.Put(buf)
	return slices.Clone(s2.Encode(buf[:], block)) //nolint:staticcheck // on arm64, its successor MinLZ would grow the stack
}

// bytes returns a copy of what was added.
func (b *packedBody) bytes() ([]byte, error) {
	packed := len(b.blocks) * packedBlockBytes
	body := make([]byte, packed, packed+len(b.tail))
	for i, block := range b.blocks {
		if _, err := s2.Decode(body[i*packedBlockBytes:], block); err != nil {
			return nil, err
		}
	}
	return append(body, b.tail...), nil
}
