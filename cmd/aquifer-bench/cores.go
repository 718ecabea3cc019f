package main

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// coreToCore is how long a write of one processor takes to reach another; 0 if no two were to be had. The host of a virtual machine
// changes it from one second to the next, and with it what a job costs. It is the best of many series in 20 ms, as a series
// is only ever made longer by other programs.
func coreToCore() (best time.Duration) {
	if min(runtime.NumCPU(), runtime.GOMAXPROCS(0)) < 2 {
		return 0
	}
	const trips = 1000
	var r rally
	var other sync.WaitGroup
	defer other.Wait()
	time.AfterFunc(20*time.Millisecond, func() { r.over.Store(true) })
	other.Go(func() {
		for !r.over.Load() {
			r.play(true, trips)
		}
	})
	for start := time.Now(); r.play(false, trips); start = time.Now() {
		if took := time.Since(start) / (2 * trips); best == 0 || took < best {
			best = took
		}
	}
	return best
}

// rally is a turn that two goroutines hand to each other until it is over.
type rally struct{ turn, over atomic.Bool }

// play hands the turn back n times, and reports whether it got that far.
func (r *rally) play(side bool, n int) bool {
	for n > 0 && !r.over.Load() {
		if r.turn.Load() == side {
			r.turn.Store(!side)
			n--
		}
	}
	return n == 0
}
