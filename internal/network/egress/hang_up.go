package egress

// PassHangUp half-closes the connection. A server that cancels its work sees the end of the stream, and any other can still respond.
// With TLS it sends both close_notify and a FIN, because some servers watch only the socket.
func (e *exchange) PassHangUp() {
	if e.conn.secure != nil {
		_ = e.conn.secure.CloseWrite() // the read of the response reports a broken connection
	}
	_ = e.conn.CloseWrite()
}

// requestWritten reports the end of the request's write, which may be on another goroutine.
func (e *exchange) requestWritten() { e.hangUp.Sent(e) }
