package keymask

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
)

// body masks a response's body as it is read, and then its trailer. It holds back only the bytes that may be the start of the key, so
// it delays no event of a stream: an event ends with a line break, which no key has.
type body struct {
	io.ReadCloser
	mask  Mask
	resp  *http.Response
	held  []byte // read but not returned
	ready int    // how many bytes of held are known not to start the key
	err   error  // of the source, returned after held
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	for b.ready == 0 && b.err == nil && len(p) > 0 {
		var n int
		n, b.err = b.ReadCloser.Read(p)
		if b.err != nil {
			b.mask.inHeader(b.resp.Trailer)
		}
		if len(b.held) == 0 && b.scan(p[:n]) == n { // the usual case needs no copy
			return n, b.err
		}
		b.held = append(b.held, p[:n]...)
		b.ready = b.scan(b.held)
	}
	n := copy(p, b.held[:b.ready])
	b.held, b.ready = b.held[n:], b.ready-n
	if b.ready > 0 {
		return n, nil
	}
	return n, b.err
}

// scan masks the key in data, and returns how many bytes may be passed on.
func (b *body) scan(data []byte) int {
	safe := len(data)
	for _, key := range b.mask {
		overwrite(data, key)
		if b.err != io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
			safe = min(safe, partialStart(data, key))
		}
	}
	return safe
}

func overwrite(data []byte, key string) {
	for wanted := []byte(key); ; {
		at := bytes.Index(data, wanted)
		if at < 0 {
			return
		}
		copy(data[at:], bytes.Repeat([]byte("*"), len(key)))
		data = data[at+len(key):]
	}
}

// partialStart returns where the longest end of data begins that is a start of key, or len(data).
func partialStart(data []byte, key string) int {
	for at := max(len(data)-len(key)+1, 0); at < len(data); at++ {
		if data[at] == key[0] && string(data[at:]) == key[:len(data)-at] {
			return at
		}
	}
	return len(data)
}

// decodedBody decompresses a body. It starts at the first Read, because a decoder waits for the body's first bytes.
type decodedBody struct {
	io.ReadCloser
	codings []string
	decoded io.Reader
}

// Read implements io.Reader. Any error other than io.EOF is an *egress.Error.
func (d *decodedBody) Read(p []byte) (n int, err error) {
	if d.decoded == nil {
		decoded, err := contentcoding.NewReader(d.ReadCloser, d.codings)
		if err != nil {
			return 0, decodingError(err)
		}
		d.decoded = decoded
	}
	n, err = d.decoded.Read(p)
	return n, decodingError(err)
}

func decodingError(err error) error {
	if _, ok := errors.AsType[*egress.Error](err); ok || err == nil || err == io.EOF { //nolint:errorlint // Read returns io.EOF unwrapped
		return err
	}
	return &egress.Error{Cause: egress.Protocol, Sent: true, Err: fmt.Errorf("decode the response: %w", err)}
}
