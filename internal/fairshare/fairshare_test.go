package fairshare_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/fairshare"
)

func TestOneVisitorLeavesAFifthAndNeverTakesTheLast(t *testing.T) {
	for limit, want := range map[int]int{1: 1, 2: 1, 4: 3, 10: 8, 10_000: 8000} {
		var c fairshare.Counter
		taken := 0
		for taken < limit && c.Take("eve", limit-taken-1) {
			taken++
		}
		if taken != want || !c.Take("ada", 0) {
			t.Errorf("of %d: got %d, want %d and one for another visitor", limit, taken, want)
		}
		if c.Release("eve"); !c.Take("eve", limit-taken) {
			t.Errorf("of %d: a released unit is not available", limit)
		}
	}
}
