package wstap

import "encoding/binary"

// From RFC 6455.
const (
	finalBit, extensionBits, controlBit, maskBit = 0x80, 0x70, 0x08, 0x80
	closeOpcode                                  = 0x08
	policyViolation                              = 1008
	maxReasonBytes                               = 123
)

// Frame is the header of a WebSocket frame.
type Frame struct {
	Size   int    // of the header
	Length uint64 // of the payload

	flags byte
	mask  [4]byte
}

// ParseFrame reads the header at the start of b, and reports whether it is complete.
func ParseFrame(b []byte) (f Frame, complete bool) {
	var h [14]byte
	copy(h[:], b)
	f = Frame{flags: h[0], Size: 2, Length: uint64(h[1] &^ maskBit)}
	switch f.Length {
	case 126:
		f.Size, f.Length = 4, uint64(binary.BigEndian.Uint16(h[2:]))
	case 127:
		f.Size, f.Length = 10, binary.BigEndian.Uint64(h[2:])
	}
	if h[1]&maskBit != 0 {
		f.Size += copy(f.mask[:], h[f.Size:])
	}
	return f, len(b) >= f.Size
}

// IsData reports whether the frame is a part of a message.
func (f Frame) IsData() bool { return f.flags&controlBit == 0 }

// IsFinal reports whether the frame is the last of its message.
func (f Frame) IsFinal() bool { return f.flags&finalBit != 0 }

// HasExtension reports whether an extension, such as compression, applies to the frame.
func (f Frame) HasExtension() bool { return f.flags&extensionBits != 0 }

// AppendUnmasked appends the part of the payload that starts at offset to dst.
func (f Frame) AppendUnmasked(dst, part []byte, offset uint64) []byte {
	for i, c := range part {
		dst = append(dst, c^f.mask[(offset+uint64(i))%uint64(len(f.mask))])
	}
	return dst
}

// maxUnmasked bounds the buffer of a Parser.
const maxUnmasked = 2 << 10

// Parser finds the messages in one direction of a socket, in constant memory. The zero value is at the start of a frame.
type Parser struct {
	header   []byte // incomplete
	frame    Frame
	offset   uint64 // in the frame's payload
	unmasked []byte
}

func (p *Parser) betweenFrames() bool { return p.offset == p.frame.Length && len(p.header) == 0 }

// Next consumes the first n bytes of b, which must not be empty. data is what they hold of a message, and is valid until the next
// call. last is set if they end the message.
func (p *Parser) Next(b []byte) (n int, data []byte, last bool) {
	if p.offset == p.frame.Length {
		p.header = append(p.header, b[0])
		if f, complete := ParseFrame(p.header); complete {
			p.frame, p.offset, p.header = f, 0, p.header[:0]
		}
		n = 1
	} else {
		data = b[:min(uint64(len(b)), p.frame.Length-p.offset)]
		if p.frame.mask != [4]byte{} {
			p.unmasked = p.frame.AppendUnmasked(p.unmasked[:0], data[:min(len(data), maxUnmasked)], p.offset)
			data = p.unmasked
		}
		n = len(data)
		p.offset += uint64(n)
	}
	if !p.frame.IsData() {
		return n, nil, false
	}
	return n, data, p.betweenFrames() && p.frame.IsFinal()
}
