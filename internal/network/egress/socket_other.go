//go:build !unix

package egress

import "net"

// socket is a stub: raw socket access is implemented only for Unix.
type socket struct{}

func newSocket(net.Conn) *socket { return nil }

func (*socket) healthy() bool { return false }

func (*socket) readNow([]byte) (int, error) { return 0, errStale }

func (*socket) writeAndWait([]byte, func()) (int, error) { return 0, errStale }
