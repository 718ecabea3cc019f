package socket

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/network/wstap"
)

// maxSettleBytes bounds what AwaitClose reads ahead. A server that sends more has accepted its client.
const maxSettleBytes = 64 << 10

// AwaitClose watches a connection that has just been dialled. It returns the server's close frame if that arrives in time, or one with
// code 1006 if the connection ends, and otherwise nil. Read returns the messages that have arrived meanwhile.
func (c *Conn) AwaitClose(wait time.Duration) *websocket.CloseError {
	s := c.stream
	_ = s.SetReadDeadline(time.Now().Add(wait)) // the reads fail too
	defer func() { _ = s.SetReadDeadline(time.Time{}) }()
	for {
		if closed := closeFrameIn(s.early); closed != nil || len(s.early) >= maxSettleBytes {
			return closed
		}
		s.early = slices.Grow(s.early, bufferBytes)
		n, err := s.Conn.Read(s.early[len(s.early):cap(s.early)])
		s.early = s.early[:len(s.early)+n]
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err != nil && n == 0:
			return &websocket.CloseError{Code: websocket.StatusAbnormalClosure}
		}
	}
}

// closeFrameIn returns the close frame among a server's first bytes, or nil.
func closeFrameIn(b []byte) *websocket.CloseError {
	for {
		f, complete := wstap.ParseFrame(b)
		if !complete || f.Length > uint64(len(b)-f.Size) {
			return nil
		}
		payload := b[f.Size:][:f.Length]
		switch {
		case b[0] != closeFrame:
			b = b[f.Size+len(payload):]
		case len(payload) < 2:
			return &websocket.CloseError{Code: websocket.StatusNoStatusRcvd}
		default:
			return &websocket.CloseError{Code: websocket.StatusCode(binary.BigEndian.Uint16(payload)), Reason: string(payload[2:])}
		}
	}
}
