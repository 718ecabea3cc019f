package node

import (
	"reflect"
	"strings"
	"testing"
)

// setAll gives every field of the struct that v points to a value that is not zero.
func setAll(v any) {
	for _, field := range reflect.ValueOf(v).Elem().Fields() {
		switch kind := field.Kind(); {
		case field.CanInt():
			field.SetInt(1)
		case kind == reflect.String:
			field.SetString("x")
		case kind == reflect.Bool:
			field.SetBool(true)
		case kind == reflect.Map:
			field.Set(reflect.MakeMap(field.Type()))
		}
	}
}

func TestRouteKeepsEveryFieldThroughItsConversions(t *testing.T) {
	var b Backend
	setAll(&b)
	want := Route{Backends: &[]Backend{b}}
	setAll(&want)
	if got := routeOf(want.forRouting()); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v with %+v, want %+v with %+v", got, got.Backends, want, b)
	}
}

var _ map[Route]bool // Route was released as a comparable type

func TestShutdownTimeoutCountsAsSetOnlyIfItWasGiven(t *testing.T) {
	for value, want := range map[string]bool{"": false, "30": true, "60": true} {
		c, _, err := FromEnv([]string{"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://localhost", shutdownTimeoutVariable + "=" + value}, "a")
		if err != nil {
			t.Fatal(err)
		}
		var printed strings.Builder
		if err := c.Print(&printed); err != nil {
			t.Fatal(err)
		}
		if listed := strings.Contains(printed.String(), "\n"+shutdownTimeoutVariable); c.hasShutdownTimeout() != want || listed != want {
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
