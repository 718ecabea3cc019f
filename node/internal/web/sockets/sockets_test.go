package sockets

import (
	"testing"
	"time"
)

func TestALongShutdownGivesSocketsMoreTimeToClose(t *testing.T) {
	seconds := func(n int) time.Duration { return time.Duration(n) * time.Second }
	for _, c := range []struct{ configured, left, grace, closing int }{{5, 25, 5, 3}, {5, 280, 5, 28}, {60, 2, 1, 1}, {600, 280, 277, 3}} {
		grace, closing := ShutdownTimes(seconds(c.configured), seconds(c.left))
		if grace != seconds(c.grace) || closing != seconds(c.closing) {
			t.Errorf("%+v: got %v and %v", c, grace, closing)
		}
	}
}
