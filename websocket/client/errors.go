package client

import (
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// ErrClosed is returned by Send after Close.
var ErrClosed = errors.New("the client is closed")

// GapError reports that the transcript no longer holds everything after the cursor: it was trimmed, has expired or was
// lost. Rebuild the application's state from its source, then call [Client.Rewind] and Run again.
type GapError struct {
	// After is the cursor that the node rejected.
	After protocol.Cursor
	// Oldest and Newest are the first and the last retained entry. Both are zero if the transcript is empty.
	Oldest, Newest protocol.Cursor
}

func (e *GapError) Error() string {
	if e.Newest.IsZero() {
		return fmt.Sprintf("replay gap: cannot resume after %s, the transcript is empty", e.After)
	}
	return fmt.Sprintf("replay gap: cannot resume after %s, the transcript holds %s to %s", e.After, e.Oldest, e.Newest)
}

// HandshakeError reports a handshake that got an HTTP response other than 101. Run retries 408, 429 and 5xx.
type HandshakeError struct {
	Status int
	// Detail is the node's explanation; empty if the response had none.
	Detail string
}

func (e *HandshakeError) Error() string {
	return withDetail(fmt.Sprintf("handshake rejected with status %d", e.Status), e.Detail)
}

// RefusedError reports that the backend responded to the node's handshake with 401 or 403. Renew the credentials and call
// Run again; the session's cursor and commands are kept.
type RefusedError struct{ Status int }

func (e *RefusedError) Error() string {
	return fmt.Sprintf("the backend refused the connection with status %d", e.Status)
}

// CloseError reports a close frame. Run returns it for the backend's codes 4000 to 4999, for 4409 (a socket with
// other credentials has taken over), for 1009 (a command exceeded the node's size limit), and for 1000 if the node gave
// up on the backend. Run retries all other codes.
type CloseError struct {
	Code   int
	Reason string
}

func (e *CloseError) Error() string {
	return withDetail(fmt.Sprintf("closed with code %d", e.Code), e.Reason)
}

func withDetail(text, detail string) string {
	if detail == "" {
		return text
	}
	return text + ": " + detail
}

// lostError marks a failure after which Run reconnects.
type lostError struct{ cause error }

func (e *lostError) Error() string { return e.cause.Error() }
