package main

import (
	"testing"
	"time"
)

func TestDrainShowsTheTimeLeft(t *testing.T) {
	var rate drainRate
	for second, step := range []struct {
		left int
		want string
	}{{45_000, ""}, {90_000, ""}, {89_000, " (about 1m29s)"}, {86_000, " (about 43s)"}, {1, " (about 1s)"}} {
		if got := rate.timeLeft(step.left, time.Unix(int64(second), 0)); got != step.want {
			t.Errorf("with %d left: got %q, want %q", step.left, got, step.want)
		}
	}
}
