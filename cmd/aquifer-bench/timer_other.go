//go:build !linux

package main

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// preciseTimer falls back to the runtime's timers on systems without timerfd.
type preciseTimer struct{}

func newPreciseTimer() (*preciseTimer, error) { return &preciseTimer{}, nil }

// wait returns after d, or with ctx's error when ctx ends.
func (*preciseTimer) wait(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	ctxtime.Sleep(ctx, d)
	return ctx.Err()
}

func (*preciseTimer) close() {}
