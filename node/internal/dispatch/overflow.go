package dispatch

import (
	"bufio"
	"io"
	"net/http"
)

// overflowBody ends after a fixed number of bytes, and passes the rest of a longer body to a function.
type overflowBody struct {
	io.ReadCloser
	left     int64
	overflow func(rest io.Reader) error // nil once it has been called
}

// divertAfter makes resp's body end after keep bytes. overflow gets the rest, if there is any, and must read all of it.
func divertAfter(resp *http.Response, keep int64, overflow func(rest io.Reader) error) {
	if resp.ContentLength < 0 || resp.ContentLength > keep {
		resp.Body, resp.ContentLength = &overflowBody{resp.Body, keep, overflow}, -1
	}
}

// Read implements io.Reader.
func (b *overflowBody) Read(p []byte) (int, error) {
	if b.left > 0 {
		n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.left)])
		b.left -= int64(n)
		return n, err
	}
	overflow := b.overflow
	if overflow == nil {
		return 0, io.EOF
	}
	b.overflow = nil
	rest := bufio.NewReader(b.ReadCloser)
	if _, err := rest.Peek(1); err != nil {
		return 0, err
	}
	if err := overflow(rest); err != nil {
		return 0, err
	}
	return 0, io.EOF
}
