package lifecycle

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
)

const (
	// ExtendedCallTime is how long calls may take if a peer serves the routes meanwhile, and no shutdown timeout is set.
	ExtendedCallTime = 5 * time.Minute
	// lastHandoffTime is the time after such calls for handing off what they have left.
	lastHandoffTime = 10 * time.Second
	// balancerTime is how long a load balancer may take to notice that the node is draining.
	balancerTime = 10 * time.Second
	// drainPollInterval is how often a shutdown checks on the work in flight.
	drainPollInterval = 20 * time.Millisecond
)

// Calls is what the shutdown shares with the features that serve calls. It sets Deadline and KeepsSites before their Drain hooks.
type Calls struct {
	Requests routes.Requests
	// Deadline is when the shutdown cuts calls. It may be extended later.
	Deadline atomic.Pointer[time.Time]
	// KeepsSites is true if the shutdown itself ends the web requests and the sockets of routes.
	KeepsSites bool
}

// callDrain is the part of a shutdown that waits for the calls of routes, including async calls and the lines of batches. No other
// node can continue a response, and a call that is cut is paid for twice.
type callDrain struct {
	node     *Node
	requests *routes.Requests
	service  *routes.Service
	began    time.Time
	limit    time.Duration
	// mayExtend is true if no shutdown timeout limits the calls, and extended once limit exceeds the default timeout.
	mayExtend, extended bool
	// reject sends the 503 of the calls that the node can neither run nor forward. They wait until a retry can succeed.
	reject context.CancelFunc
	logCut sync.Once

	// The goroutine of Shutdown owns sitesOpen until it starts await.
	sitesOpen bool
}

// newCallDrain plans the wait for calls. Unless it is extended, it leaves a tenth of the time until workEnd for the last handoff.
func (n *Node) newCallDrain(workEnd time.Time, grace time.Duration) *callDrain {
	d := &callDrain{node: n, requests: &n.Calls.Requests, service: n.Routes, began: time.Now()}
	d.limit = workEnd.Sub(d.began).Round(time.Millisecond)
	d.mayExtend = grace > 0 && !n.TimeoutSet
	d.sitesOpen = grace > 0 && n.Routes.Routes().HasSites()
	if n.hasSuccessors() {
		d.limit -= d.limit / 10
	}
	return d
}

// begin marks the start of the shutdown. The caller must call reject when the node's work has ended.
func (d *callDrain) begin() {
	d.node.ShareUserLoads(d.began.Add(d.limit)) // before the waiting calls move to other nodes
	rejecting, reject := context.WithCancel(context.Background())
	d.reject = reject
	d.node.Calls.KeepsSites = d.sitesOpen
	d.node.Calls.Deadline.Store(new(d.began.Add(d.limit)))
	d.extendIfPeerServes()
	d.shortenAnswerHolds()
	d.requests.Drain(rejecting.Done())
}

// quiesce keeps the port open for a period, so that load balancers notice that the node is draining. A node without sites closes its
// keep-alive connections halfway through. A peer that was just using one can then still reconnect and get a proper rejection.
func (d *callDrain) quiesce(ctx context.Context, period time.Duration) {
	if d.peerServes() {
		d.service.StopWeb() // the waiting requests move to the next owner
	}
	ctxtime.Sleep(ctx, period/2)
	if !d.sitesOpen {
		d.node.Server.SetKeepAlivesEnabled(false)
	}
	ctxtime.Sleep(ctx, period-period/2)
	d.recheckPeers()
}

func (d *callDrain) peerServes() bool {
	return d.node.Cluster != nil && d.node.Cluster.HasAvailablePeer()
}

// extendIfPeerServes gives the calls more time if a peer can serve the routes meanwhile. That peer can also serve a retry at once.
// The result is true if the limit has changed.
func (d *callDrain) extendIfPeerServes() bool {
	if !d.peerServes() {
		return false
	}
	d.requests.SetRetryAfter(0)
	d.reject()
	if d.extended || !d.mayExtend {
		return false
	}
	d.extended, d.limit = true, ExtendedCallTime
	d.node.Calls.Deadline.Store(new(d.began.Add(d.limit)))
	return true
}

// recheckPeers looks for a peer again. In a rolling restart, a node may learn that its peer is back only from the heartbeat or the
// probes that began this shutdown.
func (d *callDrain) recheckPeers() {
	if d.extendIfPeerServes() {
		d.node.Logger.Info("a peer has become available", "call_timeout", d.limit.String())
	}
}

// inProgress returns the least number of calls that this node runs or relays. A call with a waiting client counts in both numbers.
func (d *callDrain) inProgress() int {
	running, _ := d.node.Worker.Running()
	return max(running, d.requests.Active())
}

// closeIfIdle rejects new calls if none is in progress or awaits its client's retry, and reports whether that was so.
func (d *callDrain) closeIfIdle() bool {
	if d.awaitsClients() || d.sitesOpen || d.inProgress() > 0 {
		return false
	}
	d.requests.Close()
	return d.inProgress() == 0
}

// await returns when no call is in progress, or their time is up.
func (d *callDrain) await() {
	ctx, cancel := context.WithDeadline(d.node.Superseded, d.began.Add(d.limit))
	defer cancel()
	if d.sitesOpen {
		d.forwardSites(ctx)
	}
	pollUntil(ctx, func() bool {
		if d.hasForwardedEnough() {
			d.requests.Close()
		}
		return d.closeIfIdle()
	})
}

// hasForwardedEnough reports whether the node may stop accepting calls.
//
// The node forwards new calls for as long as it has to stay for earlier ones, but only in the first half of that time, so that they
// can finish too. New calls alone keep it open only for balancerTime, because clients that know no other node never stop calling.
func (d *callDrain) hasForwardedEnough() bool {
	running, _ := d.node.Worker.Running()
	elapsed := time.Since(d.began)
	onlyNewCalls := running == 0 && d.requests.Early() == 0
	return elapsed >= d.limit/2 || onlyNewCalls && elapsed >= balancerTime
}

// replan returns the deadlines for the rest of a shutdown whose calls have ended, perhaps after plan.work.
func (d *callDrain) replan(plan deadlines, now time.Time) deadlines {
	switch {
	case now.Before(plan.work):
	case d.extended:
		plan = newDeadlines(now, cleanupTime, 0)
	case d.node.Calls.KeepsSites: // visitors wait for the next process, so a slow reader gets little more time
		plan = newDeadlines(now, plan.store.Sub(now), 0)
		plan.abort = now.Add(min(lastRequestTime, plan.abort.Sub(now)))
	}
	return plan
}

// handoffContext returns the context for handing off what calls leave. work is that of the shutdown's other work. After the
// calls, the context ends as soon as no peer is available, because static membership still lists the peers that have stopped too.
func (d *callDrain) handoffContext(work context.Context, callsEnded <-chan struct{}) (context.Context, context.CancelFunc) {
	deadline, _ := work.Deadline()
	if d.extended {
		deadline = d.began.Add(d.limit + lastHandoffTime)
	}
	ctx, cancel := context.WithDeadline(d.node.Superseded, deadline)
	go func() {
		defer cancel()
		chans.Await(ctx, callsEnded)
		ended := time.Now()
		pollUntil(ctx, func() bool {
			timeIsUp := d.extended && time.Since(ended) >= lastHandoffTime
			return timeIsUp || !d.node.Cluster.HasAvailablePeer()
		})
	}()
	return ctx, cancel
}

// abort cuts all attempts, and logs how many calls that affects.
func (d *callDrain) abort() {
	d.logCut.Do(func() {
		if calls := d.inProgress(); calls > 0 {
			d.node.Logger.Warn("the shutdown cuts calls in flight; raise AQUIFER_SHUTDOWN_TIMEOUT_SECONDS to let them finish", "calls", calls)
		}
	})
	d.node.AbortAttempts()
}

// pollUntil waits until done returns true or ctx ends.
func pollUntil(ctx context.Context, done func() bool) {
	for !done() {
		if !ctxtime.Sleep(ctx, drainPollInterval) {
			return
		}
	}
}
