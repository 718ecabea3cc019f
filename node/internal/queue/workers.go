package queue

import (
	"slices"
	"sync"
	"time"
)

// workers is the pool of goroutines that run jobs. A worker waits briefly for another job before it exits, because growing a
// new goroutine's stack costs more than the rest of starting a job. The most recently idle worker is reused first, so surplus
// workers stay idle. One periodic timer stops them, because a timer per worker would cost more than it saves.
//
// mu guards all fields.
type workers struct {
	mu        sync.Mutex
	idle      []chan task // channels of idle workers, longest idle first; buffered, so a send never blocks
	unused    int         // number of leading idle workers that were not used since the last reap
	reapTimer *time.Timer // nil if no worker is idle
	closed    bool
}

// task is a permit for a worker to run.
type task struct {
	target *target
	run    *run
	permit *Turn
}

// workerIdle is the interval of the timer that stops idle workers. An unused worker exits after one to two intervals.
const workerIdle = time.Second

// start runs a task on an idle worker or a new one. It does not block.
func (w *workers) start(t task) {
	if tasks := w.popIdle(); tasks != nil {
		tasks <- t
		return
	}
	t.target.q.working.Add(1)
	go w.serve(t)
}

// popIdle removes an idle worker from the pool and returns its channel, or nil if no worker is idle.
func (w *workers) popIdle() chan task {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.idle) == 0 {
		return nil
	}
	last := len(w.idle) - 1
	tasks := w.idle[last]
	w.idle = w.idle[:last]
	w.unused = min(w.unused, last)
	return tasks
}

// serve runs tasks until the worker has been idle too long or the queue stops.
func (w *workers) serve(t task) {
	defer t.target.q.working.Done()
	tasks := make(chan task, 1)
	for more := true; more; {
		t.target.runPermit(t.run, t.permit)
		t = task{} // let the garbage collector free the job while the worker is idle
		if !w.pushIdle(tasks) {
			return
		}
		t, more = <-tasks
	}
}

// pushIdle adds a worker to the idle list. It returns false if the pool is closed.
func (w *workers) pushIdle(tasks chan task) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	w.idle = append(w.idle, tasks)
	if w.reapTimer == nil {
		w.reapTimer = time.AfterFunc(workerIdle, w.reap)
	}
	return true
}

// reap stops the workers that have been idle since the previous reap.
func (w *workers) reap() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopIdle(w.unused)
	w.unused, w.reapTimer = len(w.idle), nil
	if w.unused > 0 {
		w.reapTimer = time.AfterFunc(workerIdle, w.reap)
	}
}

// stopIdle stops the first n idle workers; w.mu must be held.
func (w *workers) stopIdle(n int) {
	for _, tasks := range w.idle[:n] {
		close(tasks)
	}
	w.idle = slices.Delete(w.idle, 0, n)
}

// open allows workers to stay idle between tasks.
func (w *workers) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = false
}

// close stops the idle workers, and makes busy workers exit after their task.
func (w *workers) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.stopIdle(len(w.idle))
	if w.reapTimer != nil {
		w.reapTimer.Stop()
	}
	w.unused, w.reapTimer = 0, nil
}
