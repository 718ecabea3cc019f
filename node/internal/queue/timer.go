package queue

import "time"

// start begins the refills and jobs that were waiting for Run.
func (t *target) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.startReader()
	t.schedule(time.Now())
}

// stop stops the timer and revokes the permits of delayed sends, so that the target starts nothing more.
func (t *target) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.disarm()
	for now := time.Now(); len(t.delayed) > 0; {
		t.resolveDelayed(0, false, now)
	}
}

// disarm stops the timer.
func (t *target) disarm() {
	t.armed = false
	if t.timer != nil && t.timer.Stop() {
		t.q.working.Done()
	}
}

// arm sets the timer to fire after wait, unless it is already set to fire earlier.
func (t *target) arm(now time.Time, wait time.Duration) {
	due := now.Add(wait)
	if t.armed && !due.Before(t.due) {
		return
	}
	t.armed, t.due = true, due
	if t.timer != nil && t.timer.Reset(wait) {
		return // the timer was pending, so q.working already counts it
	}
	t.q.working.Add(1)
	if t.timer == nil {
		t.timer = time.AfterFunc(wait, t.fire)
	}
}

// fire is called by the timer.
func (t *target) fire() {
	defer t.q.working.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.armed = false
	t.schedule(time.Now())
}
