package pace

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Requests are sent at the rate limit whenever they become ready. After Follow, the next dispatch can send without waiting.
func TestRequestsAreSentAtTheRateLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rps := rapid.Float64Range(0.01, 1000).Draw(t, "rps")
		b, now := newBudget(Settings{RPS: rps, MaxConcurrent: 1000}), start
		var left []time.Time
		leave := func() bool {
			if !b.Depart(now) {
				return false
			}
			left = append(left, now)
			for i, first := range left {
				if n, most := float64(len(left)-i), rps*(now.Sub(first)+2*Slack).Seconds()+1; n > most+1e-5 {
					t.Fatalf("%v requests were sent in %v", n, now.Sub(first))
				}
			}
			return true
		}
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.Int64Range(0, 2e9).Draw(t, "ns")))
			if wait, ok := b.Wait(now); ok && wait == 0 {
				b.Take(now)
			}
			if leave() {
				continue
			}
			others := rapid.IntRange(0, 3).Draw(t, "others")
			b.Follow(others, now)
			next, _ := b.Wait(now)
			for range others {
				now, next = now.Add(b.DepartWait(0, now)), next-b.DepartWait(0, now)
				if !leave() {
					t.Fatal("one before the next dispatch has to wait")
				}
			}
			if now = now.Add(next); next < 0 || !leave() {
				t.Fatalf("the next dispatch starts %v too early", b.DepartWait(0, now))
			}
		}
	})
}

// An undone dispatch is refunded, so its flow is served before a flow that did send.
func TestUndo(t *testing.T) {
	target := NewTarget[string](Settings{RPS: 1e9, MaxConcurrent: 1})
	a, b := &Flow[string]{Lane: "a"}, &Flow[string]{Lane: "b"}
	target.Add(a)
	target.Add(b)
	for undone := 0; undone < 10; {
		f, _ := target.Next(start)
		s := target.Start(1, true, start)
		if f == a {
			undone++
			target.Undo(s, start)
		} else {
			target.Done(s, Signal{}, start)
		}
	}
	turns := map[string]int{}
	for range 6 {
		f, _ := target.Next(start)
		turns[f.Lane]++
		target.Done(target.Start(1, true, start), Signal{}, start)
	}
	if turns["a"] <= turns["b"] {
		t.Errorf("they had %v dispatches", turns)
	}
}

// An undone dispatch does not lengthen the wait of a throttled flow.
func TestUndoOfThrottledFlow(t *testing.T) {
	target := NewTarget[string](Settings{RPS: 1, MaxConcurrent: 1})
	f := &Flow[string]{Lane: "a"}
	target.Add(f)
	target.Next(start)
	target.Done(target.Start(1, true, start), Signal{Status: 500, Failed: true}, start)
	now := start.Add(time.Minute)
	target.Next(now)
	target.Undo(target.Start(1, true, now), now)
	if wait := f.throttle.wait(now); wait != (Wait{}) {
		t.Errorf("it waits %v", wait)
	}
}
