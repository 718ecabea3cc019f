package results

import (
	"testing"
	"time"
)

func TestClaimsAreCarefulForTheStartOfEachOutage(t *testing.T) {
	for name, fail := range map[string]func(*health, time.Time){
		"all of Valkey": (*health).checkFailed,
		"one shard":     func(h *health, now time.Time) { h.claimFailed(now); h.checkPassed() },
	} {
		var h health
		h.visited(true, false)
		now := time.Now()
		for range 2 {
			for age := time.Duration(0); age < time.Minute; age += time.Second {
				fail(&h, now.Add(age))
				if got := h.careful(now.Add(age)); got != (age < maxOutage) {
					t.Fatalf("%s: careful is %v after %v", name, got, age)
				}
			}
			now = now.Add(time.Minute + outageGap)
		}
	}
}

func TestClaimsAreCarefulOnlyWhileTheStoreIsShared(t *testing.T) {
	var h health
	for i, sawOther := range []bool{false, true, false} {
		if h.visited(sawOther, false); h.careful(time.Now()) != (i > 0) {
			t.Errorf("wrong after visit %d", i)
		}
	}
	for range sharedVisits {
		h.visited(false, false)
	}
	if h.careful(time.Now()) {
		t.Error("still careful long after the other node has stopped")
	}
}

func TestRestartedNodeIsCarefulUntilOthersWouldHaveVisited(t *testing.T) {
	var h health
	for visit := range visitRounds + 1 {
		if h.visited(false, true); !h.careful(time.Now()) {
			t.Fatalf("the node counts as alone after visit %d", visit)
		}
	}
	h.visited(false, true)
	if h.visited(false, true); h.careful(time.Now()) {
		t.Error("a node that is alone is still careful")
	}
}
