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

// Await waits until done is closed or ctx ends.
func Await(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-ctx.Done():
	}
}
