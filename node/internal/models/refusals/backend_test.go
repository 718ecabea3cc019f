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

func TestABackendThatStopsServingIsNotExcusedByItsOtherModels(t *testing.T) {
	var b Backend
	c, other := callOf("ada", 100), Call{Model: "other", User: "bob", Size: 100}
	b.Served(c, start)
	b.Served(other, start)
	now := start.Add(longQuietTime)
	for range refusalsInARow {
		b.Refused(c, now)
	}
	if !b.Confirm(c, now) {
		t.Error("a success before the refusals counts as serving somebody")
	}
	if b.Served(other, now); b.Confirm(c, now) {
		t.Error("a success after the refusals does not count")
	}
}

func TestCompareFindsTheLikelierBackend(t *testing.T) {
	type step func(*Backend)
	served := func(size float64) step { return func(b *Backend) { b.Served(callOf("bob", size), start) } }
	refused := func(size float64) step { return func(b *Backend) { b.Refused(callOf("bob", size), start) } }
	context := func(tokens float64) step { return func(b *Backend) { b.Context = tokens } }
	blamed := func(b *Backend) { b.Confirm(Call{Model: "other", Size: 1}, start) }
	for name, steps := range map[string][2][]step{
		"has served the size":             {{context(8000), served(5000)}, {served(4000)}},
		"has served a larger call":        {{served(4000)}, {served(10)}},
		"states a longer context":         {{context(32768)}, {context(4096), served(4000)}},
		"has not refused about that size": {nil, {served(10), refused(6000)}},
		"has not just refused a call":     {{served(5000)}, {served(5000), refused(10)}},
		"has refused only mistakes":       {{served(5000), refused(10)}, {served(5000), blamed}},
	} {
		var backends [2]Backend
		for i := range backends {
			for _, apply := range steps[i] {
				apply(&backends[i])
			}
		}
		if Compare(&backends[0], &backends[1], callOf("ada", 5000), start) <= 0 {
			t.Errorf("the backend that %s is not preferred", name)
		}
	}
}
