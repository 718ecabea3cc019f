package node

import "testing"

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
