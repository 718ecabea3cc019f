package socket

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// unackedBytes returns the number of bytes that the peer has not acknowledged (SIOCOUTQ, tcp(7)). It returns ECONNRESET if
// the peer has reset the connection, which happens when the peer closes it with unread data.
func unackedBytes(raw syscall.RawConn) (left int, err error) {
	broken := raw.Control(func(fd uintptr) {
		var info *unix.TCPInfo
		if info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err != nil {
			return
		}
		if info.State == unix.BPF_TCP_CLOSE {
			err = unix.ECONNRESET
			return
		}
		left, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	})
	return left, errors.Join(broken, err)
}

// resetOnClose sets or clears SO_LINGER with a zero timeout, which makes closing the socket send a TCP reset.
func resetOnClose(raw syscall.RawConn, on bool) {
	var linger unix.Linger
	if on {
		linger.Onoff = 1
	}
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &linger) })
}
