package proxy

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Intake stores requests as jobs. *intake.Intake implements it.
type Intake interface {
	Submit(ctx context.Context, s intake.Submission) (intake.Receipt, error)
	// Void releases the idempotency key of a job that the node did not keep.
	Void(ctx context.Context, j *job.Job)
}

// Worker makes direct attempts. *worker.Worker implements it.
type Worker interface {
	Direct(ctx context.Context, t *queue.Turn) (worker.Answer, queue.Verdict)
}

// Hub publishes job events. *events.Hub implements it.
type Hub interface {
	Subscribe(id job.ID) *events.Subscription
}

// Config holds the dependencies and settings of a Proxy.
type Config struct {
	Intake Intake
	Worker Worker
	Hub    Hub
	// Clients is the relay to which Worker writes responses.
	Clients *relay.Clients
	// Attempts is the parent context of all attempts. Canceling it aborts the attempts in flight.
	Attempts context.Context
	// Room is the memory budget for responses until they are recorded.
	Room *dispatch.Room
	// Load returns the load of a target's queue as seen from the tenant queue l.
	Load func(l job.Lane) intake.Load
	// AwaitHost is queue.Queue.AwaitHost, and HostWait the longest that a direct attempt waits in it.
	AwaitHost func(ctx context.Context, target string) *hostlimit.Ticket
	HostWait  time.Duration
	// Rerouting reports whether a target's breaker is open with the kind that sends requests to another region. Keep is
	// called for a Reroutable job that stays here. Both are required if a submission is Reroutable.
	Rerouting func(target string) bool
	Keep      func(j *job.Job)
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Proxy makes direct attempts. It is safe for concurrent use.
type Proxy struct {
	Config
	metrics metrics
}

// New returns a proxy.
func New(c Config) *Proxy {
	return &Proxy{Config: c, metrics: newMetrics(c.Registerer)}
}

// Budget returns the memory budget of streamed responses, which named routes share.
func (p *Proxy) Budget() sink.Budget { return p.Clients.Budget }

// Reason explains why a request fell back to its target's queue. Reasons lists all values.
type Reason string

// The reasons for a fallback.
const (
	Overloaded       Reason = "upstream_overloaded"         // the target's response signaled overload
	Unreachable      Reason = "upstream_unreachable"        // the target did not respond in time
	Degraded         Reason = "domain_degraded"             // the target has a backlog or is being held back, so no attempt was made
	DeadlineExceeded Reason = "execution_deadline_exceeded" // the job's execute_before had passed
	PoolRouted       Reason = "pool_routed"                 // the job is for a pool, which gets no direct attempts
)

// Reasons lists every reason.
func Reasons() []Reason {
	return []Reason{Overloaded, Unreachable, Degraded, DeadlineExceeded, PoolRouted}
}

// Result is the outcome of Try.
type Result struct {
	intake.Receipt
	// Relay is the target's response for the client. If it is nil, the client gets the job's events instead. The caller of
	// Try must close it.
	Relay *Relay
	// Reason is why the job fell back to the queue. It is empty for a relayed response, for a duplicate, and for a response
	// that was too large to relay or did not fit in the relay's memory.
	Reason Reason
	// UpstreamStatus is the target's status if that caused the fallback, and 0 otherwise.
	UpstreamStatus int
	// Live is a subscription to the job's events. It is nil for a relayed response and for a duplicate. The caller of Try
	// must close it.
	Live *events.Subscription
}

// NotDirectError reports that a direct-only or reroutable request could not be served directly. The node has kept no job.
type NotDirectError struct {
	Reason         Reason
	UpstreamStatus int // 0 if that is not the reason
	// Reroute says that another region should take the request.
	Reroute bool
	// MaybeExecuted says that the request is not idempotent and the target may have executed it.
	MaybeExecuted bool
}

// Error returns the reason as text.
func (e *NotDirectError) Error() string {
	if e.UpstreamStatus != 0 {
		return fmt.Sprintf("the direct attempt failed: %s, status %d", e.Reason, e.UpstreamStatus)
	}
	return fmt.Sprintf("the request cannot be served directly: %s", e.Reason)
}
