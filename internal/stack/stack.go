// Package stack sizes the stacks of short-lived goroutines.
package stack

import "runtime"

// Grow gives a new goroutine a stack of 16 KB at once. Growing it step by step copies it several times, when it already
// has many frames. That took a tenth or more of the time of goroutines that each handle one message.
func Grow() { grow(false) }

// grow is called with false, so that its frame stays unused.
//
//go:noinline
func grow(use bool) {
	if use {
		var frame [10 << 10]byte
		runtime.KeepAlive(&frame)
	}
}
