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
