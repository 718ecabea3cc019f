package ctxtime

import (
	"context"
	"time"
)

// Meanwhile calls block. If that takes longer than d, it also calls f in another goroutine, with a context that ends
// when block returns. It returns once both have, so f may use what the caller owns and block does not touch.
func Meanwhile(ctx context.Context, d time.Duration, block func(), f func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(d, func() {
		defer close(done)
		f(ctx)
	})
	defer func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}()
	block()
}
