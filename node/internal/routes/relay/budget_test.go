package relay_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

const reservedBytes = "aquifer_proxy_relay_bytes"

func fourWindows(c *relay.Config) { c.MemoryBytes, c.ReadAheadBytes = 4*window, 100*window }

func (f *fixture) expectReserve(bytes, wantHeld int64, wantOK bool) {
	f.t.Helper()
	if held, ok := f.Budget.Reserve(bytes); ok != wantOK || ok && held != wantHeld {
		f.t.Fatalf("Reserve(%d) = %d, %v; want %d, %v", bytes, held, ok, wantHeld, wantOK)
	}
}

func TestFullBudgetAdmitsOnlySmallResponses(t *testing.T) {
	run(t, func(f *fixture) {
		f.expectReserve(4*window, 4*window, true)
		f.expectReserve(window+1, 0, false)
		f.expectReserve(window, 0, true)
		f.expectMetric(reservedBytes, "", 4*window)
		f.Budget.Release(4 * window)
		f.expectReserve(window+1, window+1, true)
	}, fourWindows)
}

func TestResponseLargerThanTheBudgetTakesAllOfIt(t *testing.T) {
	run(t, func(f *fixture) { f.expectReserve(9*window, 4*window, true) }, fourWindows)
}

func TestZeroBudgetHasNoLimit(t *testing.T) {
	run(t, func(f *fixture) {
		f.expectReserve(1<<40, 1<<40, true)
		f.expectReserve(1<<40, 1<<40, true)
	})
}

func TestStalledClientHoldsAtMostTheBudget(t *testing.T) {
	run(t, func(f *fixture) {
		j, body := f.attached(), pattern(20*window)
		w := f.join(j)
		a := f.stream(j)
		go func() {
			f.write(a, body)
			f.End(j.ID, completed(body))
		}()
		time.Sleep(time.Minute)
		f.expectMetric(reservedBytes, "", 4*window)
		if !w.State().InFlight {
			f.t.Fatal("the response was read to its end")
		}
		f.expectBody(w, body)
		f.expectMetric(reservedBytes, "", 0)
	}, fourWindows)
}

func TestClientThatLeavesFreesItsMemory(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.attached()
		w := f.join(j)
		f.complete(j, pattern(3*window))
		f.expectMetric(reservedBytes, "", 2*window)
		w.Leave()
		f.expectMetric(reservedBytes, "", 0)
	}, fourWindows)
}
