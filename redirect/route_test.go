package redirect

import (
	"errors"
	"testing"
	"time"
)

func TestRetryAfterIsShortUntilARegionHasBeenLive(t *testing.T) {
	rt := &Router{cfg: Config{RetryAfter: 15 * time.Minute, PollInterval: 5 * time.Second}, metrics: newMetrics(nil)}
	wantWait := func(want time.Duration) {
		t.Helper()
		if e, ok := errors.AsType[*ExhaustedError](rt.noRegion()); !ok || e.RetryAfter != want {
			t.Errorf("got %#v, want a wait of %v", e, want)
		}
	}
	rt.table.replace([]Region{{Name: "ams", URLs: []string{"http://ams"}}}, "ord")
	wantWait(5 * time.Second)

	rt.table.update("ams", "http://ams", func(e *endpoint) { e.observe(time.Millisecond, time.Now()) })
	rt.table.replace(nil, "ord")
	wantWait(15 * time.Minute)
}
