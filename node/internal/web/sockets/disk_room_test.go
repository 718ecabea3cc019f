package sockets

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyASteadyLimitIsRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r recentLimits
		for _, step := range []struct {
			limit int64
			lasts time.Duration
			want  int64
		}{
			{100, time.Minute, 100},
			{140, time.Second, 140},
			{100, time.Minute, 100},
			{60, limitDelay, 100},
			{60, limitDelay, 60},
		} {
			var got int64
			for range step.lasts / time.Second {
				got, _ = r.highest(step.limit, 0)
				time.Sleep(time.Second)
			}
			if got != step.want {
				t.Errorf("after %v at %d, the limit is %d, want %d", step.lasts, step.limit, got, step.want)
			}
		}
	})
}
