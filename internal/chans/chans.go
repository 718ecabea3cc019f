// Package chans has operations on channels that carry only a signal.
package chans

// Notify signals c, which must have a buffer. It does nothing if c is full or nil.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Poll reports whether c is closed or has a pending signal, which it consumes.
func Poll(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
