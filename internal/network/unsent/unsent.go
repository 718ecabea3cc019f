// Package unsent limits the data that the kernel buffers for a TCP connection before sending it. Writes then return as the peer reads,
// instead of when half of a multi-megabyte buffer becomes free, so a writer can tell a slow peer from a stalled one.
package unsent

import (
	"net"
	"syscall"
)

// SocketOf returns the TCP socket under a connection and its wrappers, or nil if there is none.
func SocketOf(c net.Conn) syscall.RawConn {
	switch c := c.(type) {
	case interface{ NetConn() net.Conn }: // such as *tls.Conn
		return SocketOf(c.NetConn())
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

// Unacknowledged reports whether a connection has data that its peer has not acknowledged, and whether the peer has acknowledged
// nothing lately. Both are false if that is unknown. A simulated connection may have a method of this name.
func Unacknowledged(c net.Conn) (pending, silent bool) {
	if simulated, ok := c.(interface{ Unacknowledged() bool }); ok {
		return simulated.Unacknowledged(), true
	}
	if raw := SocketOf(c); raw != nil {
		_ = raw.Control(func(fd uintptr) { pending, silent = unacknowledged(fd) })
	}
	return pending, silent
}
