package dispatch

import (
	"context"
	"math"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sync/semaphore"
)

// Room is the memory budget for large bodies. A body counts against it while it is in memory, until its result is recorded.
// Reservations that do not fit wait in FIFO order. A body that is larger than the budget reserves all of it.
type Room struct {
	free     *semaphore.Weighted
	size     int64
	reserved prometheus.Gauge
	waiting  prometheus.Gauge
}

// NewRoom returns a memory budget of the given size; 0 means no limit. reg registers the metrics and may be nil.
func NewRoom(bytes int64, reg prometheus.Registerer) *Room {
	if bytes <= 0 {
		bytes = math.MaxInt64
	}
	auto := promauto.With(reg)
	return &Room{
		free: semaphore.NewWeighted(bytes),
		size: bytes,
		reserved: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_large_bodies_bytes",
			Help: "Memory reserved for responses over 64 KiB that are being recorded or delivered, or have no room on disk.",
		}),
		waiting: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_large_bodies_waiting",
			Help: "Responses over 64 KiB that are waiting for memory.",
		}),
	}
}

// Lease returns an empty reservation that wraps ctx.
func (r *Room) Lease(ctx context.Context) *Lease { return &Lease{Context: ctx, budget: r} }

// Lease is a memory reservation in a Room, for one run of a job. It is also a context: an attempt made with it reserves
// memory for its response here, and the memory stays reserved until End. One goroutine at a time may use it.
type Lease struct {
	context.Context
	budget *Room
	bytes  int64
}

type leaseKey struct{}

// Value lets LeaseOf find the lease from a derived context.
func (l *Lease) Value(key any) any {
	if key == (leaseKey{}) {
		return l
	}
	return l.Context.Value(key)
}

// LeaseOf returns the lease that ctx derives from, or nil if there is none.
func LeaseOf(ctx context.Context) *Lease {
	l, _ := ctx.Value(leaseKey{}).(*Lease)
	return l
}

// Take grows the reservation to a total of bytes, waiting if necessary. It returns the error of ctx if ctx ends first.
// It gives up the reservation while it waits, because two leases could otherwise wait for each other.
func (l *Lease) Take(ctx context.Context, bytes int64) error {
	if l.tryTake(bytes) {
		return nil
	}
	l.End()
	l.budget.waiting.Inc()
	defer l.budget.waiting.Dec()
	n := min(bytes, l.budget.size)
	if err := l.budget.free.Acquire(ctx, n); err != nil {
		return err
	}
	l.add(n)
	return nil
}

// tryTake is Take without the wait. It reports whether the lease has the memory.
func (l *Lease) tryTake(bytes int64) bool {
	if l == nil {
		return true
	}
	more := min(bytes, l.budget.size) - l.bytes
	if more > 0 && l.budget.free.TryAcquire(more) {
		l.add(more)
		return true
	}
	return more <= 0
}

// Detach takes the reservation out of the lease, and returns the function that ends it.
func (l *Lease) Detach() (end func()) {
	if l == nil {
		return func() {}
	}
	kept := &Lease{budget: l.budget, bytes: l.bytes}
	l.bytes = 0
	return kept.End
}

// Keep shrinks the reservation to at most bytes.
func (l *Lease) Keep(bytes int64) {
	if l != nil && bytes < l.bytes {
		l.budget.free.Release(l.bytes - bytes)
		l.add(bytes - l.bytes)
	}
}

// End releases the whole reservation.
func (l *Lease) End() { l.Keep(0) }

func (l *Lease) add(bytes int64) {
	l.bytes += bytes
	l.budget.reserved.Add(float64(bytes))
}
