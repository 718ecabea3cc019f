package pace

import (
	"testing"
	"time"
)

func TestSlotlessFlowsAreBoundedAndLeaveTheSlotsToOthers(t *testing.T) {
	for flows, want := range map[int]int{1: maxSlotlessPerFlow, 20: maxSlotless} {
		target, now, work := NewTarget[int](Settings{RPS: 1, MaxConcurrent: 1}), time.Unix(1, 0), new(Flow[int])
		target.Add(work)
		running := target.Start(1, true, now)
		for range flows {
			target.Add(&Flow[int]{Slotless: true})
		}
		started := 0
		for range 100 {
			if f, _ := target.Next(now); f != nil {
				t.Fatal("a dispatch exceeds the rate")
			}
			now = now.Add(time.Second)
			if f, _ := target.Next(now); f != nil {
				target.Start(1, true, now)
				started++
			}
		}
		target.Done(running, Signal{}, now)
		if f, _ := target.Next(now); started != want || f != work {
			t.Errorf("%d flows started %d dispatches, want %d; the next flow is %+v", flows, started, want, f)
		}
	}
}
