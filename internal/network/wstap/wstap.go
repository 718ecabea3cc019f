// Package wstap reads the messages of a WebSocket whose bytes are relayed unchanged, and can end that socket with a reason.
package wstap

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync/atomic"
)

// ExtensionsHeader offers compression, which would hide the messages.
const ExtensionsHeader = "Sec-Websocket-Extensions"

// Conn is the connection to a server. One goroutine may read while another writes.
type Conn struct {
	io.ReadWriteCloser
	observe func(data []byte, last bool)
	parser  Parser
	// closeFrame is for the client, and is set by Reject.
	closeFrame atomic.Pointer[bytes.Reader]
}

// NewConn returns a Conn whose Read passes the server's messages to observe, as Parser.Next returns them.
func NewConn(server io.ReadWriteCloser, observe func(data []byte, last bool)) *Conn {
	return &Conn{ReadWriteCloser: server, observe: observe}
}

// Reject closes the server's connection, and returns err. Read then gives the client a close frame with the text of err.
func (c *Conn) Reject(err error) error {
	reason := err.Error()
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "")
	header := binary.BigEndian.AppendUint16([]byte{finalBit | closeOpcode, byte(2 + len(reason))}, policyViolation)
	c.closeFrame.CompareAndSwap(nil, bytes.NewReader(append(header, reason...)))
	return errors.Join(err, c.Close())
}

// CloseWrite passes on the end of the client's messages.
func (c *Conn) CloseWrite() error {
	if c.closeFrame.Load() != nil {
		return nil
	}
	if server, ok := c.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return server.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Read implements io.Reader.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(p)
	if c.closeFrameDue() {
		return c.closeFrame.Load().Read(p)
	}
	for at := 0; at < n; {
		size, data, last := c.parser.Next(p[at:n])
		if len(data) > 0 || last {
			c.observe(data, last)
		}
		if at += size; c.closeFrameDue() {
			return at, nil
		}
	}
	return n, err
}

func (c *Conn) closeFrameDue() bool { return c.closeFrame.Load() != nil && c.parser.betweenFrames() }

type limitKey struct{}

// WithLimit returns the context of a handshake whose socket must end once limit returns an error. limit gets the estimated tokens
// that the socket has used and that are not counted yet.
func WithLimit(ctx context.Context, limit func(uncounted int64) error) context.Context {
	return context.WithValue(ctx, limitKey{}, limit)
}

// LimitOf returns the function of WithLimit, or nil.
func LimitOf(ctx context.Context) func(uncounted int64) error {
	limit, _ := ctx.Value(limitKey{}).(func(int64) error)
	return limit
}
