package connlimit

import "time"

const (
	// idleGrace is how long a client may take to send a request's headers while descriptors are scarce.
	idleGrace = 2 * time.Second
	// replyGrace and four round trips are the time for a step of a TLS or HTTP/2 handshake, once idleGrace has passed.
	replyGrace = 200 * time.Millisecond
	// readGrace is how long the server may take to parse what has arrived before it accepted a connection.
	readGrace = 50 * time.Millisecond
)

// tcpState is what the kernel reports about a connection. It is zero where the kernel reports nothing.
type tcpState struct {
	sinceSent time.Duration // since the server last sent data, or else since the TCP handshake
	roundTrip time.Duration
	unread    bool // the server has bytes to read
}

// graceIsOver reports whether a connection that has no request may be closed. queued is its time in the kernel's queue. If that did
// not count, a visitor behind thousands of silent connections would wait for the grace of one batch after another.
func graceIsOver(idle, queued time.Duration, tcp tcpState) bool {
	switch {
	case tcp.unread: // the server is behind, or the client has stopped reading
		return idle >= 2*idleGrace
	case idle >= idleGrace:
		return true
	default:
		return idle+queued >= idleGrace && tcp.sinceSent >= replyGrace+4*tcp.roundTrip
	}
}
