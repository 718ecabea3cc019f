package unsent

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Bound sets TCP_NOTSENT_LOWAT. An error is ignored, because the socket then behaves as on other systems.
func Bound(raw syscall.RawConn, bytes int) {
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}

// silenceMS exceeds the longest delay of an acknowledgement by Linux.
const silenceMS = 220

func unacknowledged(fd uintptr) (pending, silent bool) {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return false, false
	}
	return info.Unacked > 0 || info.Notsent_bytes > 0, info.Last_ack_recv > silenceMS
}
