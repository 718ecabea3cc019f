//go:build !linux

package unsent

import "syscall"

// Bound does nothing outside Linux.
func Bound(syscall.RawConn, int) {}
