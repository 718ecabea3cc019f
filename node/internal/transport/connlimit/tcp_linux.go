package connlimit

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func tcpStateOf(c net.Conn) (s tcpState) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return s
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return s
	}
	_ = raw.Control(func(fd uintptr) { // fails only for a closed connection
		if unread, err := unix.IoctlGetInt(int(fd), unix.SIOCINQ); err == nil {
			s.unread = unread > 0
		}
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			s.sinceSent = time.Duration(info.Last_data_sent) * time.Millisecond
			s.roundTrip = time.Duration(info.Rtt) * time.Microsecond
		}
	})
	return s
}
