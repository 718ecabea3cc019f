package redirect

import (
	"slices"
	"testing"
	"time"
)

func TestKeyChoosesTheRegionOnlyForAnUnsafeMethodWithoutSharedIdempotency(t *testing.T) {
	var rt Router
	rt.table.replace([]Region{{Name: "ams", URLs: []string{"ams"}}, {Name: "iad", URLs: []string{"iad"}}}, "ord")
	for region, roundTrip := range map[string]time.Duration{"ams": 100 * time.Millisecond, "iad": 20 * time.Millisecond} {
		rt.table.update(region, region, func(e *endpoint) { e.observe(roundTrip, time.Unix(1000, 0)) })
	}
	nearest, hashed := []string{"iad", "ams"}, []string{"ams", "iad"}
	for _, c := range []struct {
		idempotent, shared bool
		want               []string
	}{{true, false, nearest}, {true, true, nearest}, {false, true, nearest}, {false, false, hashed}} {
		rt.cfg.SharedIdempotency = c.shared
		if got := rt.order(Job{Key: "k1", Idempotent: c.idempotent}); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
