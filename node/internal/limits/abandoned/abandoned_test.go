package abandoned

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

const second = time.Second

// target has one kind of call, whose clients leave after 2 s.
type target struct {
	Work
	kind *kinds.Kind
	now  time.Time
}

func newTarget(served ...time.Duration) *target {
	var table kinds.Table
	u := kinds.Parse("GET", "/", 0)
	for _, took := range served {
		table.Learn(&u, kinds.Measurement{Took: took})
	}
	return &target{kind: table.Of(&u), now: time.Unix(1e9, 0)}
}

func (g *target) hangUp(mayWithhold bool) *Call {
	return g.HangUp(g.kind, g.now.Add(-2*second), mayWithhold, g.now)
}

// wantKept checks for how long a call keeps its slot from now on.
func (g *target) wantKept(t *testing.T, c *Call, want time.Duration) {
	t.Helper()
	var kept time.Duration
	for left := g.TimeLeft(c, g.now); left > 0; left = g.TimeLeft(c, g.now.Add(kept)) {
		kept += left
	}
	if kept < want || kept > want+second/2 {
		t.Errorf("the slot was kept for %v, want %v", kept, want)
	}
}

func TestSlotIsKeptForAsLongAsTheLongerCallsTake(t *testing.T) {
	g := newTarget(second, second, second, second, 4*second, 5*second, 5*second, 5*second, time.Minute)
	for range 5 {
		c := g.hangUp(true)
		if g.wantKept(t, c, 3*second); c.Trial {
			t.Error("a kind of known duration has a trial")
		}
	}
}

func TestDurationIsGuessedIfOnlyAnOutlierTookAsLong(t *testing.T) {
	g := newTarget(second, second, 20*second, second)
	g.wantKept(t, g.hangUp(true), 2*second)
}

func TestLateCloseFreesTheSlot(t *testing.T) {
	g := newTarget(10 * second)
	c := g.hangUp(true)
	g.now = g.now.Add(second)
	g.wantKept(t, c, 0)
}

func TestOccasionalTrialShowsTheDuration(t *testing.T) {
	g := newTarget()
	first, again, stream, trial, meanwhile := g.hangUp(true), g.hangUp(true), g.hangUp(false), g.hangUp(true), g.hangUp(true)
	if first.Trial || again.Trial || stream.Trial || !trial.Trial || meanwhile.Trial {
		t.Fatal("trials:", first.Trial, again.Trial, stream.Trial, trial.Trial, meanwhile.Trial)
	}
	if g.wantKept(t, first, MaxTime); g.LeastCost(g.kind.ID, g.now.Add(20*second)) == 0 {
		t.Error("the kind costs nothing during its trial")
	}
	g.now = g.now.Add(10 * second)
	g.End(trial, g.now)
	g.wantKept(t, first, 0)
	next := g.hangUp(true)
	if g.wantKept(t, next, 10*second); next.Trial || g.LeastCost(g.kind.ID, g.now) != 2*second {
		t.Errorf("just after a trial: %+v", next)
	}
	if g.now = g.now.Add(15 * second); g.LeastCost(g.kind.ID, g.now) > 0 || !g.hangUp(true).Trial {
		t.Error("the work still goes on, or no further trial begins")
	}
}

func TestStallOfAQuickKindKeepsNoSlotForLong(t *testing.T) {
	g := newTarget(second)
	for range 20 {
		g.wantKept(t, g.hangUp(true), 2*second)
	}
	g.now = g.now.Add(stallTime)
	trial, other := g.hangUp(true), g.hangUp(true)
	if !trial.Trial {
		t.Error("a kind that stays slow has no trial")
	}
	g.Served(g.kind.ID)
	g.wantKept(t, other, 2*second)
}
