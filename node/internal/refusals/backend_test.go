package refusals

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

var start = time.Unix(1e9, 0)

func callOf(user string, size float64) Call { return Call{Model: "m", User: user, Size: size} }

func TestOnlyLargerCallsOfTheRefusedUserAvoidABackend(t *testing.T) {
	var b Backend
	b.Served(callOf("ada", 100), start)
	b.Refused(callOf("ada", 5000), start)
	if b.Confirm(callOf("ada", 5000), start.Add(time.Minute)) {
		t.Error("a backend that serves smaller calls counts as serving nobody")
	}
	otherModel := Call{Model: "other", User: "ada", Size: 5000}
	for c, want := range map[Call]bool{callOf("ada", 5000): true, callOf("ada", 4000): false, callOf("bob", 9000): false, otherModel: false} {
		if got := b.Avoided(c, start); got != want {
			t.Errorf("%+v: avoided is %v", c, got)
		}
	}
	b.Refused(callOf("bob", 8000), start)
	if !b.Avoided(callOf("eve", 8000), start) || b.Avoided(callOf("eve", 6000), start) {
		t.Error("a third user does not avoid exactly the sizes that two users were refused")
	}
}

func TestOccasionalRefusalsOfAServedSizeTeachNothing(t *testing.T) {
	var b Backend
	c := callOf("ada", 100)
	for range 10 {
		b.Served(c, start)
		b.Refused(c, start)
		b.Refused(c, start)
		if b.Avoided(c, start) {
			t.Fatal("avoided after two refusals")
		}
	}
	b.Refused(c, start)
	if !b.Avoided(c, start) || b.Confirm(c, start) || !b.Confirm(c, start.Add(quietTime)) {
		t.Error("after three refusals, want the backend avoided at once, and serving nobody after the quiet time")
	}
}

func TestAvoidanceGrowsWhileConfirmedAndEndsWithASuccess(t *testing.T) {
	var b Backend
	c, now := callOf("ada", 100), start
	for _, seconds := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		b.Refused(c, now)
		b.Confirm(c, now)
		now = now.Add(seconds * time.Second)
		if !b.Avoided(c, now.Add(-1)) || b.Avoided(c, now) {
			t.Fatalf("the avoidance does not last %d s", seconds)
		}
	}
	b.Refused(c, now)
	b.Served(c, now)
	if b.Avoided(c, now) || b.Prospect(c, now) != Serves {
		t.Error("a success has not ended the avoidance")
	}
}

func TestAMistakeIsSettledByTheSecondBackend(t *testing.T) {
	var cases Cases
	var id job.ID
	cases.Add(id, "no credit", false, start)
	if c := cases.Add(id, "a", true, start); c.Settled || c.Disputed != "a" {
		t.Errorf("after one refusal that counts: %+v", c)
	}
	if c := cases.Add(id, "b", true, start); !c.Settled || cases.Close(id) != c || cases.Of(id) != nil {
		t.Errorf("after two: %+v", c)
	}
}
