// Package registry registers a node with a control plane, such as Canalis, and deregisters it on shutdown.
//
// The node sends a periodic heartbeat, called a ping, and the control plane drops a node whose pings stop. A failed ping is
// retried early. Every ping carries the full registration, so a control plane that has restarted or lost its data recovers with
// the next one. Request handling never waits for a ping. A control plane that fails, hangs or responds with garbage costs the
// node a few requests a minute and a bounded delay at shutdown.
//
// The package does not discover the node's address, because the control plane uses the ping's source address. It accepts no
// commands, and ignores everything in a response except the status. See docs/operate/control-plane.md.
//
// Any 2xx acknowledges a ping. The settings add the fields reserved_for, role and pools, on which only the control plane acts, and
// drain mode adds drain_state.
package registry

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// State is the lifecycle state that a node reports. It moves backward only when an unready node becomes ready; see Config.Ready.
type State string

// The states of a node, in their order.
const (
	Active   State = "active"   // accepts new work
	Draining State = "draining" // finishes existing work and accepts no new work
	Offline  State = "offline"  // is about to exit
)

// ErrStarted is returned by a second call to Run.
var ErrStarted = errors.New("registry: already started")

// Registration keeps one node registered. Its methods are safe for concurrent use.
type Registration struct {
	Config
	to      *url.URL // Config.URL
	metrics metrics

	started atomic.Bool
	refresh chan struct{} // signaled by Refresh
	// serving is canceled by the first call to drain.
	serving context.Context
	drain   context.CancelFunc
}

// New returns a Registration and sends nothing yet. The error lists every invalid field of c by the name of its setting.
func New(c Config) (*Registration, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	to, err := url.Parse(c.URL)
	if err != nil {
		return nil, err
	}
	r := &Registration{Config: c, to: to, metrics: newMetrics(c.Registerer), refresh: make(chan struct{}, 1)}
	r.serving, r.drain = context.WithCancel(context.Background())
	return r, nil
}

// Drain reports that the node no longer accepts new work. It does not block. A running Run sends the new state immediately, or
// after a quarter of Config.Withdrawal if a ping is hanging. Later calls do nothing.
func (r *Registration) Drain() { r.drain() }

// Run keeps the node registered until ctx is canceled, and then deregisters it within Config.Withdrawal. Failures of the control
// plane are not errors. The only error is ErrStarted, from a second call.
func (r *Registration) Run(ctx context.Context) error {
	if !r.started.CompareAndSwap(false, true) {
		return ErrStarted
	}
	if r.Interval >= Expiry {
		r.Logger.Warn("the ping interval is too long for Canalis: registrations will expire between pings",
			"interval", r.Interval.String(), "expiry", Expiry.String())
	}
	if ctx.Err() == nil {
		r.report(ctx)
	}
	return nil
}

// report reports the node's states in order: Active, Draining, Offline.
func (r *Registration) report(ctx context.Context) {
	ending, cancel := withGrace(ctx, r.Withdrawal/2)
	defer cancel()
	if r.serving.Err() == nil {
		r.keepActive(ctx)
	}
	if r.serving.Err() != nil { // report Draining at least once, even if ctx is already canceled
		r.pingLoop(ctx, ending, Draining)
	}
	r.withdraw(context.WithoutCancel(ctx))
}

func (r *Registration) keepActive(ctx context.Context) {
	serving, stop := context.WithCancel(ctx)
	defer stop()
	context.AfterFunc(r.serving, stop)
	for serving.Err() == nil {
		r.reportReadiness(serving)
	}
}

// readyPollInterval is how often Config.Ready is called.
const readyPollInterval = 250 * time.Millisecond

// reportReadiness pings with the state that matches the node's readiness, until that changes or ctx is canceled.
func (r *Registration) reportReadiness(ctx context.Context) {
	unchanged, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	state := r.readiness()
	if r.Ready != nil {
		watcher.Go(func() {
			ctxtime.Every(unchanged, readyPollInterval, func(context.Context) {
				if r.readiness() != state {
					stop()
				}
			})
		})
	}
	sending, cancel := withGrace(unchanged, r.Withdrawal/4)
	defer cancel()
	r.pingLoop(unchanged, sending, state)
}

func (r *Registration) readiness() State {
	if r.Ready != nil && r.Ready() != nil {
		return Draining
	}
	return Active
}

// pingLoop pings with state until ctx is canceled. Draining is sent at least once. A ping in flight may continue until sending is
// canceled, so that it does not arrive after the ping for the next state.
func (r *Registration) pingLoop(ctx, sending context.Context, state State) {
	h := pingLog{log: r.Logger.With("state", string(state))}
	for mustSend := state == Draining; mustSend || ctx.Err() == nil; mustSend = false {
		due := time.Now().Add(pingInterval(r.Interval, r.Jitter()))
		if r.introduce(ctx); ctx.Err() != nil && !mustSend {
			return
		}
		err := r.ping(sending, state)
		if err != nil && ctx.Err() != nil {
			return // a newer state supersedes this one
		}
		r.metrics.count(state, err)
		h.add(err)
		wait := time.Until(due)
		if h.failures > 0 {
			wait = retryDelay(h.failures, r.Interval, r.Jitter())
		}
		r.sleep(ctx, wait)
	}
}

// withdraw sends one Offline ping. It skips the Sealer's handshake.
func (r *Registration) withdraw(ctx context.Context) {
	ctx, cancel := context.WithTimeoutCause(ctx, r.Withdrawal/2, errTimeout)
	defer cancel()
	err := r.ping(ctx, Offline)
	r.metrics.count(Offline, err)
	if err != nil {
		r.Logger.Warn("deregistration failed; the registration will expire on its own", "error", err)
		return
	}
	r.Logger.Info("withdrawn from the registry")
}

// Bounds of the timeout of one ping. A hanging ping is abandoned when the next is due, so that one lost connection does not let
// the registration expire. The maximum equals the timeout of a synchronous delivery.
const (
	minAttempt = 5 * time.Second
	maxAttempt = 30 * time.Second
)

func attemptLimit(interval time.Duration) time.Duration {
	return min(max(interval, minAttempt), maxAttempt)
}

// pingInterval returns the time from the start of one ping to the start of the next. Jitter shortens the interval by up to a
// tenth, so that nodes that started together drift apart. It never lengthens it.
func pingInterval(interval time.Duration, jitter float64) time.Duration {
	return interval - time.Duration(jitter*float64(interval)/10)
}

const firstRetry = time.Second

// retryDelay returns the wait after consecutive failures. It starts at 1 s and doubles up to a third of the interval, plus up to a
// tenth of jitter. After an outage of two intervals, every node therefore pings again before a registration of three intervals
// expires.
func retryDelay(failures int, interval time.Duration, jitter float64) time.Duration {
	limit := max(interval/3, firstRetry)
	return backoff.Jitter(backoff.Delay(failures-1, firstRetry, limit), jitter)
}

// withGrace returns a context that is canceled a grace period after ctx.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return late, cancel
}

// sleep waits for d, for a call to Refresh, or until ctx is canceled.
func (r *Registration) sleep(ctx context.Context, d time.Duration) {
	select {
	case <-r.refresh:
	case <-time.After(d):
	case <-ctx.Done():
	}
}
