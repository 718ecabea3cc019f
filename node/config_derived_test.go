package node

import (
	"strings"
	"testing"
)

func TestShutdownTimeoutCountsAsSetOnlyIfItWasGiven(t *testing.T) {
	for value, want := range map[string]bool{"": false, "Auto": false, "30": true, "60": true} {
		c, _, err := FromEnv([]string{"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://localhost", shutdownTimeoutVariable + "=" + value}, "a")
		if err != nil {
			t.Fatal(err)
		}
		var printed strings.Builder
		if err := c.Print(&printed); err != nil {
			t.Fatal(err)
		}
		if listed := !strings.Contains(printed.String(), shutdownTimeoutVariable+"=auto"); c.hasShutdownTimeout() != want || listed != want {
			t.Errorf("%q: set is %v, and printed is %v", value, c.hasShutdownTimeout(), listed)
		}
	}
}

func TestEveryClientCanBeHeldUnlessTheLimitIsSet(t *testing.T) {
	for _, c := range []struct {
		limit, clients, want int
		set                  bool
	}{{1000, 10_000, 10_000, false}, {1000, 10, 1000, false}, {1000, 10_000, 1000, true}, {5, 10_000, 5, false}} {
		cfg := Config{WebSocket: WebSocketConfig{HoldMaxSessions: c.limit}, holdLimitSet: c.set}
		if got := cfg.maxHeld(c.clients); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
