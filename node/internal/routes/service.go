package routes

import (
	"container/list"
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that a Service reads.
type Store interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Waiting(ctx context.Context, line job.Line) iter.Seq2[job.Entry, error]
	Pending(ctx context.Context) iter.Seq2[store.Due, error]
}

// Queue is the part of *queue.Queue that a Service uses.
type Queue interface {
	ExpectedWait(l job.Lane, id job.ID, ahead int) time.Duration
	LeastWait(l job.Lane, id job.ID, ahead int) time.Duration
	Observe(owner quota.Owner, e quota.Event)
	Prospect(owner quota.Owner) quota.Prospect
	HintsPerTenant(target string) bool
	Forecast(target string) pace.Forecast
	Quotas(target string, key job.Tenant) []pace.QuotaView
}

// Pools is the part of the pool registry that a Service uses.
type Pools interface {
	SetRoutes(routes Table)
	Addresses(pool string) []string
}

// Config holds the dependencies and settings of a Service.
type Config struct {
	Routes Table
	Store  Store
	Hub    *events.Hub
	// Submit is intake.Intake.Submit.
	Submit func(ctx context.Context, s intake.Submission) (intake.Receipt, error)
	// Cancel fails a job with the given reason and aborts the job's attempt, also if ctx has ended.
	Cancel  func(ctx context.Context, id job.ID, reason string) (job.Snapshot, error)
	Queue   Queue
	Pools   Pools // required if a route has a pool
	Clients *relay.Clients
	// MaxSockets limits the WebSockets of all routes, including those whose handshakes wait.
	MaxSockets int
	// SocketMemory bounds the buffers of WebSockets. It may be nil.
	SocketMemory *httpcopy.SocketMemory
	Logger       *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Service submits the jobs of named routes and waits for their responses. It is safe for concurrent use.
type Service struct {
	cfg      Config
	metrics  metrics
	routes   atomic.Pointer[Table]
	created  time.Time
	draining chan struct{} // closed by Drain
	sockets  sockets

	mu        sync.Mutex // guards the fields below, what they point to, and the marked fields of every waiter
	histories map[historyKey]*history
	orphans   map[fingerprint][]*waiter // oldest first; nil after Drain
	pruneAt   int                       // number of histories at which expired ones are next dropped
	tallies   map[tallyKey]*tally
	recent    list.List // of *tally, least recently used first
	counted   attemptID // the latest attempt that was added to tallies
}

// New returns a Service.
func New(c Config) *Service {
	s := &Service{
		cfg: c, metrics: newMetrics(c.Registerer), created: time.Now(), draining: make(chan struct{}),
		histories: make(map[historyKey]*history), orphans: make(map[fingerprint][]*waiter), tallies: make(map[tallyKey]*tally),
	}
	s.sockets.closing, s.sockets.closeAll = context.WithCancel(context.Background()) //nolint:fatcontext // derived once
	s.SetRoutes(c.Routes)
	return s
}

// Routes returns the current routes.
func (s *Service) Routes() Table { return *s.routes.Load() }

// SetRoutes replaces the routes. Requests in progress keep the route with which they arrived.
func (s *Service) SetRoutes(routes Table) {
	for name := range routes {
		s.metrics.declare(name)
	}
	if s.cfg.Pools != nil {
		s.cfg.Pools.SetRoutes(routes)
	}
	s.routes.Store(&routes)
}

// Drain rejects the requests that wait for an attempt, now and from now on. Attempts in flight continue. Call Drain at most once.
func (s *Service) Drain() {
	close(s.draining)
	s.expireOrphans()
}

// Result is the outcome of Do. Its ID is zero if the node has kept no job.
type Result struct {
	intake.Receipt
	// Response is nil after an error and for an asynchronous request. Otherwise the caller must call Close.
	Response *relay.Response
	// Replayed marks the response of a job that had ended.
	Replayed bool

	waiter *waiter
}

// Close releases the response. delivered reports whether the client has got all of it.
func (r Result) Close(ctx context.Context, delivered bool) {
	if r.Response.Socket != nil {
		r.waiter.countSocket(-1)
	}
	r.waiter.close(ctx, r.Response, delivered)
}

// Do submits a job that NewRequest has built. Unless the request is asynchronous, Do waits for the target's response.
//
// The error is a fault, a *TargetError, a store error, or the error of ctx if the client disconnects.
func (s *Service) Do(ctx context.Context, route *Route, client Client, sub intake.Submission) (Result, error) {
	sub.Request.Call = route.inspect(sub.Request)
	if route.Pool != "" {
		sub.Request.Call.Affinity = affinityOf(sub.Request, client.Session)
	}
	if s.cfg.Queue.HintsPerTenant(sub.Request.Target()) {
		sub.Request.Call.Class = tenantClass
	}
	res, err := s.start(ctx, route, client, sub)
	w := res.waiter
	if err == nil && res.Response == nil && sub.Request.Relayed {
		res.Response, err = w.wait(ctx, res.Load.QueueBacklog)
	}
	if res.Replayed = w.replayed; fault.Is(err, fault.Overloaded) || fault.Is(err, fault.Draining) || res.Response != nil && w.gaveUp {
		res.ID = job.ID{}
	}
	s.metrics.count(route, res, err)
	w.countCall(res, err)
	if res.Response != nil && res.Response.Socket != nil {
		w.countSocket(1)
	}
	return res, err
}

// start finds or submits the job of a request. The result has a response if that job has already ended.
func (s *Service) start(ctx context.Context, route *Route, client Client, sub intake.Submission) (res Result, err error) {
	w := &waiter{service: s, route: route, client: client, attached: sub.Request.Attached, arrived: time.Now()}
	relayed := sub.Request.Relayed
	if sub.Isolate = true; relayed {
		w.prepare(sub.Request)
		sub.Stored = w.register
	}
	if res.waiter = w; relayed && client.Retry && w.relay.Resumable {
		if resp, ok := w.takeOver(ctx); ok {
			res.ID, res.Response = w.id, resp
			return res, nil
		}
		client.Retry = false
		return s.start(ctx, route, client, sub)
	}
	switch res.Receipt, err = s.cfg.Submit(ctx, sub); {
	case err != nil && !w.id.IsZero(): // the job is stored, but less durably than requested
		w.hangUp(ctx)
	case res.PayloadMismatch:
		err = errMismatch(res.ID)
	case err == nil && res.Duplicate:
		res.Response, err = w.repeat(ctx, res.ID, sub.Request)
	}
	if errors.Is(err, ErrOtherCaller) {
		res.ID = job.ID{}
	}
	return res, err
}

// cancel ends a job whose client no longer waits. If the store fails, the worker cancels an attached job when the job gets a permit.
func (s *Service) cancel(ctx context.Context, id job.ID, reason string) {
	_, err := s.cfg.Cancel(ctx, id, reason)
	if err != nil && !fault.Is(err, fault.Conflict) && !errors.Is(err, store.ErrNotFound) {
		s.cfg.Logger.DebugContext(ctx, "route job not cancelled", "job_id", id.String(), "error", err)
	}
}
