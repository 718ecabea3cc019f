package pace

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// apiKey is a quota's owner at a metered target, with the flows that wait for it. Its quota.State decides when they may start.
//
// Several tenants may use one key. While the key's limits delay them, only one of their flows, the head, is in the Target's fair
// queue or among its timers. The others are parked in a fair queue of the key's own. Tenants thus share a key as fairly as they
// share a target, and a key that must wait delays no other key.
type apiKey[T any] struct {
	quota.State
	history tokenHistory
	usedAt  time.Time

	head      *Flow[T] // never nil while a flow is parked
	parked    parkedFlows[T]
	newcomers newcomerQueue[T] // parked beside the heap
	clients   int              // parked flows whose client waits
	virtual   float64          // virtual time among the key's flows
	parks     uint64           // sequence number that breaks ties

	reason        waitreason.Reason // why a job of the key last had to wait
	awaitsBackend bool              // the key is in meter.awaitBackend
	// delayed is the latest job that has waited for a backend. It stands for the others in a forecast.
	delayed quota.Pooled
}

// demand returns what a job asks of the key. jobs is the number of jobs that wait in its flow. A queued job is not spread while a
// client waits behind it.
func (k *apiKey[T]) demand(p *Price, jobs float64) quota.Demand {
	if p.ClientWaits || k.clients > 0 {
		jobs = 0
	}
	return quota.Demand{Amounts: k.history.amounts(p), ClientWaits: p.ClientWaits, Subject: p.Subject, StartBy: p.StartBy, Jobs: jobs}
}

// admits reports whether a job that its key's limits allow may start although its flow is not the key's head. A waiting client
// overtakes queued jobs and its own tenant's calls, and cannot wait for a head that is paused for longer.
func (k *apiKey[T]) admits(p *Price, now time.Time) bool {
	if k.head == nil || !p.ClientWaits {
		return k.head == nil
	}
	head := k.head.meter
	if onlyJobsWait := !head.client && k.clients == 0; onlyJobsWait {
		return true
	}
	if sameTenant := p.Tenant != [16]byte{} && p.Tenant == head.tenant; sameTenant {
		return true
	}
	headWakesTooLate := now.Before(p.StartBy) && k.head.delayed && k.head.wakeAt.After(p.StartBy)
	return headWakesTooLate
}

// expired reports whether the key has been unused for so long that its state no longer says anything.
func (k *apiKey[T]) expired(idle time.Duration, now time.Time) bool {
	return k.head == nil && k.Expired(k.usedAt, idle, now)
}

// flowMeter is a flow's state at a metered target.
type flowMeter[T any] struct {
	key     *apiKey[T] // the key of the job that was last considered for dispatch
	finish  float64    // like Flow.finish, in the virtual time of key
	parked  bool
	client  bool     // that job's Price.ClientWaits
	tenant  [16]byte // that job's Price.Tenant
	backlog int32
	typical typicalPrice
}

// SetBacklog states how many jobs wait in a flow of a metered target. If they all fit in a learned limit, they are not spread over
// its window. Without SetBacklog, a flow with more work is taken to have too much.
func (f *Flow[T]) SetBacklog(jobs int) { f.metered().backlog = int32(jobs) } //nolint:gosec // a backlog is counted in an int32

func (m *flowMeter[T]) jobs(more bool) float64 {
	if more && m.backlog == 0 {
		return math.MaxInt32
	}
	return float64(max(m.backlog, 1))
}

func (f *Flow[T]) parked() bool { return f.meter != nil && f.meter.parked }

func (f *Flow[T]) metered() *flowMeter[T] {
	if f.meter == nil {
		f.meter = &flowMeter[T]{}
	}
	return f.meter
}

// useKey records that the next job of f has the key k.
func (t *Target[T]) useKey(f *Flow[T], k *apiKey[T]) {
	if m := f.metered(); m.key != k {
		t.leaveKey(f)
		m.key, m.finish = k, 0
	}
}

// holdForKey takes f from the top of the fair queue because its key is busy. If f is or can become the key's head, it is
// checked again after wait.
func (t *Target[T]) holdForKey(f *Flow[T], wait time.Duration, now time.Time) {
	t.share.pop(f)
	k := f.meter.key
	f.Waits.Record(k.reason, now)
	if k.head == nil {
		k.head = f
		t.meter.busyKeys++
	}
	if k.head != f {
		t.park(f, false)
		return
	}
	f.delayed = true
	t.timers.schedule(f, now.Add(wait))
}

// park adds a flow that has work, but is not in the Target's fair queue, to the queue of its key. deferred is the result of
// newcomerQueue.defers before a dispatch.
func (t *Target[T]) park(f *Flow[T], deferred bool) {
	t.share.removeIdle(f)
	t.timers.remove(f)
	m, k := f.meter, f.meter.key
	m.parked, m.finish = true, max(m.finish, k.virtual)
	switch {
	case f.newcomer != nil:
		k.newcomers.push(f, k.virtual)
	case deferred && len(k.newcomers.flows) > 0:
		k.newcomers.postpone(f)
	default:
		k.push(f)
	}
	t.meter.parked++
	if m.client {
		k.clients++
		t.wakeKey(k)
	}
}

func (k *apiKey[T]) push(f *Flow[T]) {
	k.parks++
	f.meter.finish = max(f.meter.finish, k.virtual)
	heap.Push(&k.parked, shareEntry[T]{f.meter.finish, k.parks, f})
}

// unpark returns a parked flow to the Target's fair queue.
func (t *Target[T]) unpark(f *Flow[T]) {
	k := f.meter.key
	if f.newcomer != nil || f.deferred {
		k.newcomers.remove(f)
	} else {
		heap.Remove(&k.parked, slices.IndexFunc(k.parked, func(e shareEntry[T]) bool { return e.flow == f }))
	}
	f.meter.parked = false
	if f.meter.client {
		k.clients--
	}
	t.meter.parked--
	t.Add(f)
}

// serve charges f for a dispatch in the virtual time of the key.
func (k *apiKey[T]) serve(f *Flow[T], c *charge[T]) {
	if f.newcomer != nil {
		k.virtual = max(k.virtual, k.newcomers.finish)
		k.newcomers.serve(c.cost, k.virtual)
	} else {
		k.virtual = max(k.virtual, f.meter.finish)
		k.newcomers.pass(f, c.cost, k.virtual, k.parked)
	}
	f.meter.finish = max(k.virtual, f.siblingsFinishAt(k)) + c.cost/f.weight()
}

// correctAtKey adds to the cost that serve has charged.
func (s Slot[T]) correctAtKey(cost float64) {
	if f, c := s.flow, s.charge; f != nil && f.meter.key == c.key {
		f.meter.finish += cost / f.weight()
		if s.first {
			c.key.newcomers.correct(cost, c.key.virtual)
		}
	}
}

// leaveKey makes the first parked flow the head of its key, if f is the head.
func (t *Target[T]) leaveKey(f *Flow[T]) {
	if f.meter == nil || f.meter.key == nil || f.meter.key.head != f {
		return
	}
	k := f.meter.key
	for released := k.newcomers.release(); released != nil; released = k.newcomers.release() {
		k.push(released)
	}
	k.head = k.newcomers.next(k.parked, t.share.cutoff)
	if k.head == nil {
		k.parked = nil
		t.meter.busyKeys--
		t.share.contended = t.share.contended && t.meter.busyKeys > 0
		return
	}
	t.unpark(k.head)
}

// wakeKey has the head of a key checked again, because the key's limits have changed.
func (t *Target[T]) wakeKey(k *apiKey[T]) {
	if f := k.head; f != nil && f.delayed {
		t.timers.remove(f)
		t.share.Add(f)
	}
}

// FirstJobChanged ends a wait that applied to the previous first job of f. p is the price of the new first job, or nil if f has
// no job or the price is unknown.
func (t *Target[T]) FirstJobChanged(f *Flow[T], p *Price) {
	if f.meter == nil || f.meter.key == nil {
		return
	}
	switch k := f.meter.key; {
	case k.head == f:
		t.wakeKey(k)
	case f.parked() && (p == nil || t.meter.keys[p.Key] != k || p.Pooled != nil && f.timerIndex == 0):
		t.unpark(f)
	}
}

// releaseKey returns all flows that wait for a key to the Target's fair queue.
func (t *Target[T]) releaseKey(k *apiKey[T]) {
	t.wakeKey(k)
	for k.head != nil {
		t.leaveKey(k.head)
	}
}

// parkedFlows is a min-heap of flows by virtual start time. It implements heap.Interface.
type parkedFlows[T any] []shareEntry[T]

func (p parkedFlows[T]) Len() int           { return len(p) }
func (p parkedFlows[T]) Less(i, j int) bool { return p[i].before(&p[j]) }
func (p parkedFlows[T]) Swap(i, j int)      { p[i], p[j] = p[j], p[i] }
func (p *parkedFlows[T]) Push(x any)        { *p = append(*p, x.(shareEntry[T])) }

func (p *parkedFlows[T]) Pop() any {
	last := len(*p) - 1
	e := (*p)[last]
	(*p)[last] = shareEntry[T]{}
	*p = (*p)[:last]
	return e
}
