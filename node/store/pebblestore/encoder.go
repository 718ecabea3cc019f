package pebblestore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// The first bytes of CBOR items, from RFC 8949.
const (
	majorUint, majorNegative, majorBytes, majorText, majorArray, majorMap = 0x00, 0x20, 0x40, 0x60, 0x80, 0xa0

	itemTrue = 0xf5
	// oneByte is the first number that does not fit into an item's first byte. It announces one more byte there, and
	// its successors announce two, four and eight.
	oneByte = 24
)

// encoder appends the same CBOR as its library. The methods that start with opt skip an empty value.
type encoder struct {
	library cbor.UserBufferEncMode
	buf     *bytes.Buffer
	open    openMap
	err     error
}

// openMap is a map whose length is not known yet.
type openMap struct {
	start int // in the buffer
	keys  byte
}

// begin starts a map, and returns the argument for end.
func (e *encoder) begin() (outer openMap) {
	outer, e.open = e.open, openMap{start: e.buf.Len()}
	e.buf.WriteByte(majorMap)
	return outer
}

func (e *encoder) end(outer openMap) {
	if m := e.open; m.keys < oneByte {
		e.buf.Bytes()[m.start] |= m.keys
	} else {
		rest := slices.Clone(e.buf.Bytes()[m.start+1:])
		e.buf.Truncate(m.start)
		e.head(majorMap, uint64(m.keys))
		e.buf.Write(rest)
	}
	e.open = outer
}

// key appends a key of the open map. The caller must append its value.
func (e *encoder) key(key uint64) *encoder {
	e.open.keys++
	e.head(majorUint, key)
	return e
}

func (e *encoder) head(major byte, n uint64) {
	b := e.buf.AvailableBuffer()
	switch {
	case n < oneByte:
		b = append(b, major|byte(n))
	case n <= math.MaxUint8:
		b = append(b, major|oneByte, byte(n))
	case n <= math.MaxUint16:
		b = binary.BigEndian.AppendUint16(append(b, major|(oneByte+1)), uint16(n))
	case n <= math.MaxUint32:
		b = binary.BigEndian.AppendUint32(append(b, major|(oneByte+2)), uint32(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, major|(oneByte+3)), n)
	}
	e.buf.Write(b)
}

func (e *encoder) int(n int64) {
	if n < 0 {
		e.head(majorNegative, uint64(^n))
	} else {
		e.head(majorUint, uint64(n))
	}
}

func (e *encoder) text(s string) {
	e.head(majorText, uint64(len(s)))
	e.buf.WriteString(s)
}

func (e *encoder) bytes(b []byte) {
	e.head(majorBytes, uint64(len(b)))
	e.buf.Write(b)
}

// value appends any value through the library.
func (e *encoder) value(v any) { e.err = cmp.Or(e.err, e.library.MarshalToBuffer(v, e.buf)) }

func (e *encoder) optInt(key uint64, n int64) {
	if n != 0 {
		e.key(key).int(n)
	}
}

func (e *encoder) optUint(key, n uint64) {
	if n != 0 {
		e.key(key).head(majorUint, n)
	}
}

func (e *encoder) optBool(key uint64, b bool) {
	if b {
		e.key(key).buf.WriteByte(itemTrue)
	}
}

func (e *encoder) optText(key uint64, s string) {
	if s != "" {
		e.key(key).text(s)
	}
}

func (e *encoder) optBytes(key uint64, b []byte) {
	if len(b) > 0 {
		e.key(key).bytes(b)
	}
}

func optValue[T comparable](e *encoder, key uint64, v T) {
	var zero T
	if v != zero {
		e.key(key).value(v)
	}
}
