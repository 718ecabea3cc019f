package quota

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

func TestConfiguredLimitKeepsDebtsAndRefunds(t *testing.T) {
	var c Configured
	now := time.Unix(1000, 0)
	want := func(step string, wait time.Duration) {
		t.Helper()
		if got := c.Wait(&Amounts{ratelimit.Tokens: 1}, now); got.Round(time.Second) != wait {
			t.Errorf("%s: the wait is %v, want %v", step, got, wait)
		}
	}
	c.Set(0, 600, now)
	now = now.Add(time.Hour)
	c.Charge(ratelimit.Tokens, 100, now)
	want("after an idle hour", 10*time.Second)
	c.Set(0, 1200, now)
	want("after a reload", 5*time.Second)
	now = now.Add(5 * time.Second)
	c.Charge(ratelimit.Tokens, -80, now)
	c.Charge(ratelimit.Tokens, 100, now)
	want("after a refund", time.Second)
	c.Set(0, 0, now)
	want("without a limit", 0)
}
