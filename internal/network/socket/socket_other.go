//go:build !linux

package socket

import (
	"errors"
	"syscall"
)

func unackedBytes(syscall.RawConn) (left int, err error) { return 0, errors.ErrUnsupported }

func resetOnClose(syscall.RawConn, bool) {}
