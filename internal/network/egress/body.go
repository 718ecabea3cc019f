package egress

import (
	"bytes"
	"io"
	"math"
	"net/http"
	"unicode/utf8"
)

// unreservedBodyBytes is the largest body for which ReadBody reserves no memory.
const unreservedBodyBytes = 64 << 10

// ModestBody is the number of bytes that ReadBody reserves first for a large body of unknown length.
//
// Deprecated: The node no longer reserves memory for a body that is still arriving.
const ModestBody = 1 << 20

// ReadBody reads and closes the body of a response returned by Do. It reads at most limit bytes; a negative limit means no
// limit. If the body is longer, truncated is true and the connection is not reused. UTF-8 text is truncated at a character
// boundary. An error is an *Error or comes from reserve, and body is nil with it.
//
// ReadBody calls reserve before it buffers more than 64 KiB. reserve may block, which applies backpressure to the target.
// Its argument is the size that the body may reach: the Content-Length if there is one, otherwise ModestBody at first and
// the limit once the body outgrows that. If reserve is nil, the buffer grows without reservations.
//
// Deprecated: The node reads responses in package dispatch, which keeps a large body on disk.
func ReadBody(resp *http.Response, limit int64, reserve func(bytes int64) error) (body []byte, truncated bool, err error) {
	// An error from Close is irrelevant: the body or its read error is already known.
	defer func() { _ = resp.Body.Close() }()
	if resp.Body == http.NoBody {
		return nil, false, nil
	}
	most := int64(math.MaxInt64) // enough bytes to decide whether the body exceeds the limit
	if limit >= 0 && limit < most {
		most = limit + 1
	}
	steps := []int64{unreservedBodyBytes + 1, ModestBody, most}
	if resp.ContentLength >= 0 {
		most = min(most-1, resp.ContentLength) + 1
		steps[1] = most
	}
	var buf bytes.Buffer
	for i, size := range steps {
		size = min(size, most)
		if i > 0 && reserve != nil {
			err = reserve(size)
		}
		if err == nil {
			_, err = buf.ReadFrom(io.LimitReader(resp.Body, size-int64(buf.Len())))
		}
		if err != nil {
			return nil, false, err
		}
		if int64(buf.Len()) < size {
			return buf.Bytes(), false, nil
		}
		if size == most {
			break
		}
	}
	return trimPartialRune(buf.Bytes()[:most-1]), true, nil
}

// trimPartialRune removes an incomplete last character from UTF-8 text. It returns other data unchanged.
func trimPartialRune(b []byte) []byte {
	for i := 1; i < utf8.UTFMax && i <= len(b); i++ {
		if start := len(b) - i; utf8.RuneStart(b[start]) {
			if !utf8.FullRune(b[start:]) && utf8.Valid(b[:start]) {
				return b[:start]
			}
			return b
		}
	}
	return b
}
