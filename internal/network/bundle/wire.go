package bundle

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
)

// The body of a bundle is a sequence of requests: method, path, query, header and body. Its response is a sequence of frames in any
// order: the frame's length, the position of its request, the status, the header and the body. A number is a varint, a string has its
// length in front, and a header has the number of its fields in front of their names and values.

// These statuses of a frame are not HTTP's.
const (
	statusTooLarge = 0 // see maxResponseBytes
	statusAborted  = 1 // the handler has panicked
)

// maxFrameBytes is far more than any response needs.
const maxFrameBytes = 16 << 20

var errMalformed = errors.New("malformed bundle")

func appendNumber(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendString(b []byte, s string) []byte { return append(appendNumber(b, len(s)), s...) }

func appendHeader(b []byte, h http.Header) []byte {
	fields := 0
	for _, values := range h {
		fields += len(values)
	}
	b = appendNumber(b, fields)
	for name, values := range h {
		for _, value := range values {
			b = appendString(appendString(b, name), value)
		}
	}
	return b
}

// readFrame returns the next frame of a response, without its length.
func readFrame(r *bufio.Reader) (*decoder, error) {
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if size > maxFrameBytes {
		return nil, errMalformed
	}
	frame := make([]byte, size)
	_, err = io.ReadFull(r, frame)
	return &decoder{rest: string(frame)}, err
}

// decoder reads the values of a message in turn. After an error it returns zero values.
type decoder struct {
	rest string
	err  error
}

func (d *decoder) number() int {
	n, size := binary.Uvarint([]byte(d.rest[:min(len(d.rest), binary.MaxVarintLen32)]))
	if size <= 0 || n > maxFrameBytes {
		d.rest, d.err = "", errMalformed
		return 0
	}
	d.rest = d.rest[size:]
	return int(n)
}

// length reads the size of what follows.
func (d *decoder) length() int {
	n := d.number()
	if n > len(d.rest) {
		d.rest, d.err = "", errMalformed
		return 0
	}
	return n
}

func (d *decoder) string() (s string) {
	n := d.length()
	s, d.rest = d.rest[:n], d.rest[n:]
	return s
}

func (d *decoder) header() http.Header {
	values := make([]string, d.length()) // one array for all fields saves allocations
	h := make(http.Header, len(values))
	for i := range values {
		name := d.string()
		values[i] = d.string()
		if earlier := h[name]; earlier != nil {
			h[name] = append(earlier, values[i])
		} else {
			h[name] = values[i : i+1 : i+1]
		}
	}
	return h
}
