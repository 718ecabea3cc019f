package chans

import (
	"context"
)

// Go runs do in a goroutine and returns a channel that is closed when do returns.
func Go(do func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	return done
}

// Await waits until done is closed or has a signal. It returns false if ctx ends first.
func Await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}
