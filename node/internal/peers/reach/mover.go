package reach

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxReceived is the size of each generation of Mover.received.
	maxReceived = 100_000
	// movingFor covers a handoff and a key lookup.
	movingFor = 15 * time.Second
	// idleScanPause is the pause after a scan of the store that has moved nothing, as a multiple of its duration.
	idleScanPause = 9
)

// Mover decides which stored work leaves a node that is cut off from its target. It is safe for concurrent use.
type Mover struct {
	Monitor *Monitor
	// Queues returns the targets of jobs and webhooks. It may be set until Run.
	Queues func() []queue.View

	movedAt, receivedAt atomic.Int64 // when work last left and came, in Unix ms

	mu       sync.Mutex         // guards received
	received [2]map[workID]bool // the work that has moved here, in two generations
}

// workID identifies a job or its webhook.
type workID struct {
	id   job.ID
	line job.Line
}

// Run calls move whenever work waits for a cut-off target, until ctx ends. move returns how much work has left.
func (m *Mover) Run(ctx context.Context, move func(context.Context) int) {
	stranded := func(v queue.View) bool { return v.Backlog > v.InFlight && m.Monitor.CutOff(v.Target) }
	for range ctxtime.Rounds(ctx, scanInterval) {
		began := time.Now()
		if m.Monitor.anyCutOff() && slices.ContainsFunc(m.Queues(), stranded) && move(ctx) == 0 {
			ctxtime.Sleep(ctx, min(idleScanPause*time.Since(began), cutOffTTL/2))
		}
	}
}

// Bound reports whether work must stay on a serving node. A waiting client takes its call to another node itself, and a line stays
// with its batch.
func Bound(h store.Handed) bool {
	j := h.Job
	return j.IsRecord() || h.Line() == job.Calls && (j.Relayed() || j.Tentative(h.State) || j.Request.BatchLine != nil)
}

// PeersFor returns the peers to which work may move.
func (m *Mover) PeersFor(h store.Handed) []string {
	notDue := h.State.Delayed() && !h.State.Parked()
	if Bound(h) || notDue || m.hasReceived(workID{h.Job.ID, h.Line()}) {
		return nil
	}
	return m.Monitor.peersFor(h.Place().Lane.Target)
}

// ReceivedWithin reports whether work has come from a node that could not connect, and such work has still come within d.
func (m *Mover) ReceivedWithin(h store.Handed, d time.Duration) bool {
	return time.Since(time.UnixMilli(m.receivedAt.Load())) < d && m.hasReceived(workID{h.Job.ID, h.Line()})
}

// MarkMoving notes that work is about to leave.
func (m *Mover) MarkMoving() { m.movedAt.Store(time.Now().UnixMilli()) }

// Moving reports whether work may have just left, so that a key lookup may have missed it on both nodes. m may be nil.
func (m *Mover) Moving() bool {
	return m != nil && time.Since(time.UnixMilli(m.movedAt.Load())) < movingFor
}

// Spares reports whether work whose last attempt has failed with class gets another, because only this node cannot connect.
func (m *Mover) Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool {
	return unconnected(class) && !m.hasReceived(workID{e.ID, line}) && m.Monitor.confirm(ctx, e.Lane.Target)
}

func unconnected(class job.ErrorClass) bool {
	return class == job.ConnectRefused || class == job.ConnectTimeout || class == job.DNS
}

// Received records work that is moving to this node, so that it does not move again. It ends the back-off after an attempt that got
// no connection, which says nothing about the target.
func (m *Mover) Received(work []store.Handed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.received[0] == nil || len(m.received[0]) >= maxReceived {
		m.received[0], m.received[1] = make(map[workID]bool), m.received[0]
	}
	now := time.Now().UnixMilli()
	m.receivedAt.Store(now)
	for i, h := range work {
		m.received[0][workID{h.Job.ID, h.Line()}] = true
		if n := len(h.State.Attempts); n > 0 && unconnected(h.State.Attempts[n-1].Error) {
			work[i].State.DueAt = min(h.State.DueAt, now)
		}
		if unconnected(h.Webhook.LastError) {
			work[i].Webhook.DueAt = min(h.Webhook.DueAt, now)
		}
	}
}

func (m *Mover) hasReceived(id workID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.received[0][id] || m.received[1][id]
}
