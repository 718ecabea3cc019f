package fleet_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const oneAtATime = "upstreams: {api.test: {rps: 10, max_concurrent: 1}}"

// sentFor counts the requests since a time that belong to the load of a node.
func (f *totalsFleet) sentFor(n *nodetest.Node, since time.Time) (count int) {
	for _, r := range f.api.Requests() {
		if !r.At.Before(since) && strings.HasPrefix(r.Path, "/"+n.Name) {
			count++
		}
	}
	return count
}

func (f *totalsFleet) wantMostOpen(want int) {
	f.t.Helper()
	if got := f.api.MostOpen(); got != want {
		f.t.Errorf("at most %d requests were open, want %d", got, want)
	}
}

// awaitRequest gives a node jobs, and waits for the first one's request.
func (f *totalsFleet) awaitRequest(n *nodetest.Node, within time.Duration) {
	f.t.Helper()
	since := time.Now()
	defer f.submitJobs(n, f.api, 1, time.Hour)()
	f.Until(within, n.Name+" has sent its job", func() bool { return f.sentFor(n, since) > 0 })
}

func TestNodesTakeTurnsAtOneSlot(t *testing.T) {
	const span = 7 * time.Second
	p := totalsPlan{sizes: []int{2, 1}, file: oneAtATime, latency: 40 * time.Millisecond}
	for _, takes := range []time.Duration{5 * time.Millisecond, 2 * time.Second} {
		playTotals(t, p, func(t *testing.T, f *totalsFleet) {
			f.respondAfter(takes)
			since := time.Now()
			f.keepBusy("", f.api)
			time.Sleep(span)
			fair := min(10, 1/takes.Seconds()) * span.Seconds() / 3
			for _, n := range f.nodes {
				if got := f.sentFor(n, since); float64(got) < fair/3 {
					t.Errorf("%s sent %d requests of %v, and its part is %.1f", n.Name, got, takes, fair)
				}
			}
			if most := mostInASecond(f.api.Requests()); most > 10+len(f.nodes) {
				t.Errorf("the target got %d requests in a second", most)
			}
			f.wantMostOpen(1)
		})
	}
}

func TestNodeWithoutASlotAsksAtOnce(t *testing.T) {
	playTotals(t, totalsPlan{sizes: []int{3}, file: oneAtATime}, func(_ *testing.T, f *totalsFleet) {
		for _, i := range []int{2, 1, 0, 2} { // the owner too has to get its slot back
			f.awaitRequest(f.nodes[i], 100*time.Millisecond)
			time.Sleep(1300 * time.Millisecond)
		}
		f.keepBusy("ord-1", f.api)
		time.Sleep(2 * time.Second)
		f.awaitRequest(f.nodes[1], 100*time.Millisecond)
	})
}

func TestSlotThatChangesItsOwnerStaysOccupied(t *testing.T) {
	file := "upstreams: {api.test: {rps: 10, max_concurrent: 1, shared: true}}"
	playTotals(t, totalsPlan{sizes: []int{3}, file: file}, func(_ *testing.T, f *totalsFleet) {
		f.respondAfter(10 * time.Second)
		f.awaitRequest(f.nodes[2], time.Second)
		f.nodes[0].Kill(nodetest.ProcessDeath)
		f.awaitRequest(f.nodes[1], 13*time.Second)
		f.wantMostOpen(1)
	})
}

func TestRegionThatStartsWaitsForTheRequestInItsSlot(t *testing.T) {
	p := totalsPlan{sizes: []int{1, 1}, file: oneAtATime, latency: 10 * time.Millisecond}
	playTotals(t, p, func(_ *testing.T, f *totalsFleet) {
		ord, ams := f.nodes[0], f.nodes[1]
		f.respondAfter(5 * time.Second)
		f.awaitRequest(ord, time.Second)
		ams.Kill(nodetest.ProcessDeath)
		ams.Start()
		f.awaitRequest(ams, 9*time.Second)
		f.wantMostOpen(1)
	})
}

func TestNodeThatFindsNoOwnerOfTheSlotKeepsOne(t *testing.T) {
	p := totalsPlan{sizes: []int{2}, file: oneAtATime, ownFiles: map[string]string{"ord-1": "{}"}}
	playTotals(t, p, func(_ *testing.T, f *totalsFleet) { f.awaitRequest(f.nodes[1], 21*time.Second) })
}
