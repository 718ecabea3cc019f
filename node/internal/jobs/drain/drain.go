// Package drain implements drain mode, which frees a node for its next tenant. The node reports every finished job to an external
// system, the sink. Once it has been idle for a while, it deletes those jobs and becomes unassigned. It is not the graceful
// shutdown, which is also called draining: package node runs that, and package handoff moves the jobs.
//
// The reports are batches of entries from the store's ledger. A batch is resent with the same ID and entries until the sink accepts
// it, even across a restart. The sink may therefore see a batch twice, but never misses one. The node deletes only jobs whose batch
// the sink has accepted. Drain mode never rejects work: a new job makes the node active again.
//
// A webhook batch has the event instance_idle if an idle node sends it, and ledger_batch if it is a periodic one. Sequence numbers
// increase across restarts and have gaps. Once the node has deleted a job, it cannot write that job's entry again if Valkey loses
// it.
package drain

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ErrStarted is returned by a second call to Run.
var ErrStarted = errors.New("drain: already started")

// Ledger is the store's log of finished jobs. See store.Ledger for the contract.
type Ledger interface {
	Ledgered() uint64
	LedgerBatch(ctx context.Context, limit int) ([]job.LedgerEntry, error)
	LedgerFlushed(ctx context.Context, last job.Order) error
	ClearFlushed(ctx context.Context) (int, error)
}

// Drain is the drain mode of one node. Its methods are safe for concurrent use.
type Drain struct {
	Config
	sink       sink
	metrics    metrics
	started    atomic.Bool
	releaseDue chan struct{} // signaled when the node has been idle for long enough

	flushing sync.Mutex // serializes flushes, so that batches are sent in order

	mu       sync.Mutex // guards the fields below
	machine  machine
	failures int // consecutive failed flushes
}

// New returns a Drain that is not running yet. The error lists every invalid field of c by the name of its setting.
func New(c Config) (*Drain, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	return &Drain{
		Config: c, sink: c.newSink(), metrics: newMetrics(c.Registerer), releaseDue: make(chan struct{}, 1),
		machine: machine{quiet: c.Quiet, timer: c.Timer, state: Active},
	}, nil
}

// View is the drain status that GET /health reports.
type View struct {
	State State `json:"state"`
	// Failures is the number of consecutive failed flushes to the sink.
	Failures int `json:"failures"`
}

// View returns the current status. It reports Active as soon as there is work, without waiting for the next poll. Otherwise a
// control plane that assigns nodes by their state could give this node to a second tenant.
func (d *Drain) View() View {
	now := d.sample()
	d.mu.Lock()
	defer d.mu.Unlock()
	v := View{State: d.machine.state, Failures: d.failures}
	if d.machine.worked(now) {
		v.State = Active
	}
	return v
}

func (d *Drain) sample() activity {
	return activity{unfinished: d.Unfinished(), ended: d.Ledger.Ledgered()}
}

// pollInterval is how often the node's activity is checked.
const pollInterval = 5 * time.Second

// Run releases the node whenever it has been idle for long enough, and flushes periodically if BatchInterval is set. It returns
// when ctx ends. Failures of the sink or the store are retried and not returned.
func (d *Drain) Run(ctx context.Context) error {
	if !d.started.CompareAndSwap(false, true) {
		return ErrStarted
	}
	d.poll()
	var loops sync.WaitGroup
	loops.Go(func() { d.pollLoop(ctx) })
	loops.Go(func() { d.flushLoop(ctx) })
	loops.Wait()
	return nil
}

// pollLoop updates the state. It has its own goroutine so that a hanging sink cannot delay it.
func (d *Drain) pollLoop(ctx context.Context) {
	ctxtime.Every(ctx, pollInterval, func(context.Context) {
		if d.poll() {
			chans.Notify(d.releaseDue)
		}
	})
}

// poll updates the state from the node's activity and reports whether the node is due for release.
func (d *Drain) poll() bool {
	reading := d.sample()
	d.mu.Lock()
	defer d.mu.Unlock()
	before, due := d.machine.state, false
	d.machine, due = d.machine.observe(time.Now(), reading)
	if now := d.machine.state; now != before {
		d.Logger.Info("drain state", "state", string(now))
		if before == Unassigned && d.Assigned != nil {
			d.Assigned()
		}
	}
	return due
}

// flushLoop runs the periodic flushes and the releases, one at a time.
func (d *Drain) flushLoop(ctx context.Context) {
	due := d.nextBatch()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.releaseDue:
			d.release(ctx)
			chans.Poll(d.releaseDue) // discards a pending signal, so that a failed release waits for the next poll
		case <-due:
			_ = d.flush(ctx, LedgerBatch, func() bool { return true }) // a failure is logged and retried at the next interval
			due = d.nextBatch()
		}
	}
}

// nextBatch returns a channel that fires at the next periodic flush, or nil if periodic flushes are disabled.
func (d *Drain) nextBatch() <-chan time.Time {
	if d.BatchInterval == 0 {
		return nil
	}
	return time.After(d.jittered(d.BatchInterval))
}

// release flushes the rest of the ledger, deletes the flushed jobs and marks the node as unassigned. If new work arrives during the
// flush, it stops and deletes nothing.
func (d *Drain) release(ctx context.Context) {
	if d.flush(ctx, InstanceIdle, d.poll) != nil || !d.poll() {
		return
	}
	cleared, err := d.Ledger.ClearFlushed(ctx)
	d.metrics.cleared.Add(float64(cleared))
	if err != nil {
		d.Logger.Warn("failed to delete flushed jobs; will retry", "cleared", cleared, "error", err)
		return
	}
	if !d.poll() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.machine = d.machine.released()
	d.Logger.Info("drain state", "state", string(d.machine.state), "cleared", cleared)
	if d.Released != nil && d.machine.state == Unassigned {
		d.Released()
	}
}
