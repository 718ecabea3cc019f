package pace

import (
	"math"
	"testing"
	"time"
)

func withLoan(l Loan) Settings {
	return Settings{RPS: 30, MaxConcurrent: 6, Metering: Metering{CostPerMinute: 900}, Parts: Parts{RPS: 3, MaxConcurrent: 3, Cost: 3, Loan: l}}
}

func TestLoanChangesTheUsableLimits(t *testing.T) {
	for name, c := range map[string]struct {
		loan      Loan
		rps, cost float64
		slots     int
	}{
		"none":                {Loan{}, 10, 5, 2},
		"borrowed":            {Loan{Shares: 1.5, Slots: 3}, 25, 12.5, 5},
		"more than the whole": {Loan{Shares: 9, Slots: 9}, 30, 15, 6},
		"lent":                {Loan{Shares: -0.9, Slots: -1}, 1, 0.5, 1},
		"all slots lent":      {Loan{Slots: -3}, 10, 5, 0},
		"held":                {Loan{Hold: true}, 10, 5, 0},
	} {
		target := NewTarget[int](withLoan(c.loan))
		b := target.Budget()
		_, ok := b.Wait(time.Unix(1, 0))
		if math.Abs(b.usableRate()-c.rps) > 1e-9 || math.Abs(target.costRate()-c.cost) > 1e-9 || b.usableSlots() != c.slots || ok != (c.slots > 0) {
			t.Errorf("%s: got %v a second, a cost of %v, %d slots, may start: %v", name, b.usableRate(), target.costRate(), b.usableSlots(), ok)
		}
	}
}

// A route rejects a request whose estimated wait is too long, so a short loan must not inflate the estimate.
func TestEstimateIgnoresWhatIsLent(t *testing.T) {
	now := time.Unix(1, 0)
	want := NewTarget[int](withLoan(Loan{})).ETA(&Flow[int]{}, 100, 0, now)
	if got := NewTarget[int](withLoan(Loan{Shares: -0.95, Slots: -2})).ETA(&Flow[int]{}, 100, 0, now); got != want || want.For == 0 {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
