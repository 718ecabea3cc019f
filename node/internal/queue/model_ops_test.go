package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// phase is a job's state in the model.
type phase int

const (
	atReserve phase = iota // reserved, not stored
	atInsert               // stored, not pushed
	atLane                 // pushed
	atTurn                 // holds a permit; no outcome is recorded yet
	atDue                  // recorded as scheduled for a retry
	atWithdrawn
	atRemoved // withdrawn, and ended in the store
	atEnd
	atRest // finished in the store without being queued or run
)

// work is one pass of a job through the queue. A job ID may pass through again.
type work struct {
	job.Entry
	phase   phase
	place   *Place
	resumed bool
	expects bool // stored as started, so in no tenant queue unless it has to wait
}

// call is a Runner call that has not returned.
type call struct {
	turn               *Turn
	work               *work
	released, recorded bool
	then               phase // the job's phase once its outcome is recorded
	verdict            chan Verdict
}

// world is a queue together with a model of its expected contents. The script decides when each read of the fake disk returns.
type world struct {
	queue *Queue
	disk  *disk
	lanes []job.Lane
	works []*work
	ids   int

	gates   map[string]chan error // the result of each target's next store read
	stop    context.CancelFunc
	stopped chan error // the result of Run; nil if it is not running

	paused atomic.Bool // applies to all targets

	mu    sync.Mutex // guards calls and err, which Runners write
	calls []*call
	err   error
}

func (w *world) failf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

func newWorld(window int, priorities bool) *world {
	w := &world{
		disk:  newDisk(),
		gates: map[string]chan error{"http://a": make(chan error), "http://b": make(chan error)},
		lanes: []job.Lane{laneOf("a", 1), laneOf("a", 2), laneOf("b", 1)},
	}
	if priorities {
		w.lanes = []job.Lane{
			laneOfCall("ada", "", high), laneOfCall("ada", "", low), laneOf("b", 1),
			laneOfCall("ada", "", normal), laneOfCall("ada", "m", high), laneOf("b", 1), laneOfCall("ada", "m", low),
		}
	}
	w.disk.read = func(ctx context.Context, l job.Lane) error {
		select {
		case err := <-w.gates[l.Target]:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	w.queue = New(Config{Window: window, Settings: settings(1e12, 1), Backlog: w.disk, Runner: runner(w.run), Paused: func(string) bool { return w.paused.Load() }})
	return w
}

// run is the Runner. It checks the permit and then waits for the script's instructions.
func (w *world) run(t *Turn) Verdict {
	c := &call{turn: t, verdict: make(chan Verdict)}
	w.mu.Lock()
	for _, other := range w.calls {
		if other.turn.Entry.ID == t.Entry.ID && w.err == nil {
			w.err = fmt.Errorf("%v has two turns at a time", t.Entry)
		}
	}
	for _, x := range w.works {
		if x.Entry == t.Entry && x.phase == atLane {
			c.work = x
		}
		if x.Lane == t.Entry.Lane && x.phase == atLane && x.Order < t.Entry.Order && !w.busy(x.ID) && w.err == nil {
			w.err = fmt.Errorf("%v is sent before %v", t.Entry, x.Entry)
		}
	}
	if w.err == nil && (c.work == nil || w.stopped == nil) {
		w.err = fmt.Errorf("%v has no claim to a turn, running %v", t.Entry, w.stopped != nil)
	}
	if c.work != nil {
		c.work.phase = atTurn
	}
	w.calls = append(w.calls, c)
	slices.SortFunc(w.calls, func(a, b *call) int { return cmp.Compare(a.turn.Entry.Order, b.turn.Entry.Order) })
	w.mu.Unlock()
	return <-c.verdict
}

// busy reports whether a Runner is still running for the job ID.
func (w *world) busy(id job.ID) bool {
	for _, c := range w.calls {
		if c.turn.Entry.ID == id {
			return true
		}
	}
	return false
}

// pick returns the n-th job that is in one of the phases, or nil if there is none.
func (w *world) pick(n int, phases ...phase) *work {
	var found []*work
	for _, x := range w.works {
		for _, p := range phases {
			if x.phase == p {
				found = append(found, x)
			}
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[n%len(found)]
}

func (w *world) reserve(n int) {
	w.ids++
	x := &work{Lane: w.lanes[n%len(w.lanes)], ID: id(w.ids)}
	x.place = w.queue.Reserve(x.Lane, x.ID)
	w.works = append(w.works, x)
}

// expect calls Expect on a reserved job.
func (w *world) expect(n int) {
	if x := w.pick(n, atReserve); x != nil {
		x.expects = x.place.Expect()
	}
}

// again adds a finished job's ID to the queue again.
func (w *world) again(n int) {
	if x := w.pick(n, atEnd, atRest); x != nil && w.alive(x.ID) == 0 {
		y := &work{Lane: x.Lane, ID: x.ID}
		y.place = w.queue.Reserve(y.Lane, y.ID)
		w.works = append(w.works, y)
	}
}

func (w *world) alive(id job.ID) (n int) {
	for _, x := range w.works {
		if x.ID == id && x.phase < atEnd {
			n++
		}
	}
	return n
}

func (w *world) insert(n int) {
	if x := w.pick(n, atReserve); x != nil {
		x.Entry = w.disk.insert(x.Lane, x.ID)
		x.phase = atInsert
		if x.expects {
			w.disk.remove(x.Entry)
		}
	}
}

func (w *world) push(n int) {
	if x := w.pick(n, atInsert); x != nil {
		x.phase = atLane
		if x.expects && x.place.Start(x.Entry, nil, nil) {
			return
		}
		if x.expects {
			x.expects = false
			w.disk.join(x.Entry)
		}
		x.place.Push(x.Entry, nil)
		x.place.Push(x.Entry, nil)
		x.place.Cancel()
	}
}

// add reserves, stores and pushes a new job in one step.
func (w *world) add(n int) {
	w.reserve(n)
	x := w.works[len(w.works)-1]
	x.Entry, x.phase = w.disk.insert(x.Lane, x.ID), atLane
	x.place.Push(x.Entry, nil)
}

func (w *world) cancel(n int) {
	if x := w.pick(n, atReserve); x != nil {
		x.place.Cancel()
		x.place.Push(x.Entry, nil)
		x.phase = atEnd
		if x.resumed {
			x.phase = atDue
		}
	}
}

// settle finishes a job between its insert and its push, like a webhook delivery that a stream made unnecessary.
func (w *world) settle(n int) {
	if x := w.pick(n, atInsert); x != nil && !x.resumed {
		w.disk.remove(x.Entry)
		x.place.Cancel()
		x.phase = atRest
	}
}

func (w *world) resume(n int) {
	if x := w.pick(n, atDue); x != nil {
		x.place, x.resumed, x.expects, x.phase = w.queue.Resume(x.Lane, x.ID), true, false, atReserve
	}
}

// drop finishes a job that is scheduled for a retry.
func (w *world) drop(n int) {
	if x := w.pick(n, atDue); x != nil {
		w.queue.Gone(x.Lane, x.ID)
		x.phase = atEnd
	}
}

// withdraw checks that waiting jobs, and only those, can be withdrawn.
func (w *world) withdraw(n int) {
	x := w.pick(n/2, atLane, atLane, atWithdrawn)
	if n%2 == 0 {
		x = w.pick(n/2, atReserve, atInsert, atTurn, atDue, atEnd)
	}
	if x == nil {
		return
	}
	want := x.phase == atLane && !w.busy(x.ID) || x.phase == atWithdrawn
	if got := w.queue.Withdraw(x.Entry); got != want {
		w.failf("Withdraw(%v) in phase %v is %v", x.Entry, x.phase, got)
	}
	if want {
		x.phase = atWithdrawn
	}
}

func (w *world) remove(n int) {
	if x := w.pick(n, atWithdrawn); x != nil {
		w.disk.remove(x.Entry)
		x.phase = atRemoved
	}
}

func (w *world) gone(n int) {
	if x := w.pick(n, atRemoved); x != nil {
		x.phase = atRest
		w.queue.Gone(x.Lane, x.ID)
	}
}

// release frees the slot of a running job.
func (w *world) release(n int) {
	if c := w.pickCall(n, func(c *call) bool { return !c.released }); c != nil {
		c.released = true
		c.turn.Release(pace.Signal{})
	}
}

// record stores the outcome of a running job.
func (w *world) record(n int) {
	c := w.pickCall(n/2, func(c *call) bool { return !c.recorded })
	if c == nil {
		return
	}
	c.recorded = true
	w.disk.remove(c.work.Entry)
	c.then = atEnd
	if n%2 == 0 {
		c.then = atDue
	}
	if c.work.phase = c.then; c.then == atEnd && c.work.expects {
		c.work.phase = atRest
	}
}

// depart lets a job send, or pauses its target so that its permit is revoked. Other jobs may start before depart returns.
func (w *world) depart(n int) {
	c := w.pickCall(n/4, func(c *call) bool { return !c.released && !c.recorded })
	if c == nil {
		return
	}
	w.pause(n%4 > 0)
	leaves := c.turn.Depart(context.Background())
	if leaves != (n%4 == 0) {
		w.failf("request of %v may be sent: %v", c.turn.Entry, leaves)
	}
	if leaves {
		return
	}
	w.pause(n%4 > 1)
	synctest.Wait()
	if c.work.expects {
		c.work.expects = false
		w.disk.join(c.work.Entry)
	}
	w.returns(c)
	c.work.phase = atLane
	c.verdict <- Unsent
	synctest.Wait()
	w.pause(false)
}

func (w *world) pause(paused bool) {
	w.paused.Store(paused)
	w.queue.Reconfigure(nil)
}

// returns updates the model for a Runner that returns.
func (w *world) returns(c *call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := slices.Index(w.calls, c)
	w.calls = slices.Delete(w.calls, at, at+1)
}

// finish lets a Runner return.
func (w *world) finish(n int) {
	c := w.pickCall(n, func(c *call) bool { return c.recorded })
	if c == nil {
		return
	}
	w.returns(c)
	verdict := Ended
	if c.then == atDue {
		verdict = Waits
	}
	c.verdict <- verdict
}

func (w *world) pickCall(n int, is func(*call) bool) *call {
	var found []*call
	for _, c := range w.calls {
		if is(c) {
			found = append(found, c)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[n%len(found)]
}

// deliver completes a blocked store read, with its result or an error.
func (w *world) deliver(n int) {
	var err error
	if n/3%3 == 0 {
		err = errors.New("the disk is tired")
	}
	select {
	case w.gates[w.lanes[n%len(w.lanes)].Target] <- err:
	default:
	}
}

func (w *world) sleep(n int) { time.Sleep(time.Duration(n%40) * time.Second) }

// toggle stops or starts the queue.
func (w *world) toggle(int) {
	if w.stopped == nil {
		ctx, cancel := context.WithCancel(context.Background())
		stopped := make(chan error, 1)
		w.stop, w.stopped = cancel, stopped
		go func() { stopped <- w.queue.Run(ctx) }()
		return
	}
	if len(w.calls) > 0 {
		return // Run waits for them
	}
	w.stop()
	if err := <-w.stopped; err != nil {
		w.failf("Run: %v", err)
	}
	w.stopped = nil
}

// position checks that waiting jobs, and only those, have a queue position.
func (w *world) position(n int) {
	x := w.pick(n, atReserve, atInsert, atLane, atTurn, atDue, atWithdrawn, atRemoved, atEnd)
	if x == nil {
		return
	}
	standing, ok, err := w.queue.Standing(context.Background(), x.Entry)
	at := standing.Position
	before, around := 1, 1
	for _, y := range w.works {
		if y.Lane == x.Lane && y.Order < x.Order && y.phase == atLane && !w.busy(y.ID) {
			before++
		}
		if y.Lane.Target == x.Lane.Target && y.Lane.Tenant.Name().Owner == x.Lane.Tenant.Name().Owner {
			around++
		}
	}
	want := x.phase == atLane && !w.busy(x.ID)
	if err != nil || ok != want || ok && (at < before || at > around) {
		w.failf("Position(%v) in phase %v is %d, %v, %v; %d are before it", x.Entry, x.phase, at, ok, err, before)
	}
}
