//go:build !linux

package unsent

import "syscall"

// Bound does nothing outside Linux.
func Bound(syscall.RawConn, int) {}

func unacknowledged(uintptr) (pending, silent bool) { return false, false }
