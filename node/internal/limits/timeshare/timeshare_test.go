package timeshare

import (
	"strconv"
	"testing"
	"time"
)

const page = 20 * time.Millisecond

// storm returns a ledger in which a heavy user holds three slots of backend "a", and a light user's call there has just ended.
func storm() (l *Ledger, heavy, light *User, now time.Time) {
	l, now = new(Ledger), time.Unix(1, 0)
	heavy, light = l.User("heavy", now), l.User("light", now)
	for range 3 {
		l.Start(heavy, Call{Backend: "a"}, true, now)
	}
	now = now.Add(2 * time.Second)
	l.Start(light, Call{Backend: "a"}, false, now)
	now = now.Add(page)
	l.End(light, page, now)
	return l, heavy, light, now
}

func TestWhenAHeavyUserLeavesTheLastSlot(t *testing.T) {
	for name, c := range map[string]struct {
		backend string
		slots   int
		after   time.Duration
		want    bool
	}{
		"any backend":         {"", 4, time.Second, true},
		"the same backend":    {"a", 4, time.Second, true},
		"another backend":     {"b", 4, time.Second, false},
		"the only slot":       {"", 1, time.Second, false},
		"light user has gone": {"", 4, Active, false},
	} {
		l, heavy, light, now := storm()
		now = now.Add(c.after)
		if got := l.MustLeaveSlot(heavy, Call{Backend: c.backend}, Slots{Total: c.slots, Free: 1}, now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		if l.MustLeaveSlot(light, Call{Backend: c.backend}, Slots{Total: c.slots, Free: 1}, now) {
			t.Errorf("%s: the light user must leave the slot", name)
		}
	}
}

func TestNoSecondSlotIsKeptWhileTheFirstIsInUse(t *testing.T) {
	l, heavy, light, now := storm()
	l.Start(light, Call{Backend: "a"}, false, now)
	if l.MustLeaveSlot(heavy, Call{}, Slots{Total: 5, Free: 1}, now) {
		t.Error("the heavy user must leave a second slot")
	}
}

func TestLedgerForgetsUsers(t *testing.T) {
	l, _, _, now := storm()
	for i := range 2 * maxUsers {
		l.User(strconv.Itoa(i), now)
	}
	if len(l.users) != maxUsers {
		t.Errorf("%d users after a flood", len(l.users))
	}
	l.User("late", now.Add(memory))
	if len(l.users) != 1 {
		t.Errorf("%d users after a quiet period", len(l.users))
	}
}
