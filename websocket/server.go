// Package websocket proxies WebSocket sessions to backends and records each message before it relays it, so that a client
// that reconnects continues where it was. It paces the connections to backends and reconnects them while the client stays.
//
// Package protocol defines the messages, package transcript the stores, and package client is a client for Go.
//
// # Failures
//
// A session that waits for a failed store stops reading once it has 128 messages or 256 KiB from one side, and its
// backend's pings then go unanswered. An unrecorded session replays nothing, and holds no connection for a client that
// leaves. When the store is back, it waits up to two minutes for the backend to finish its answer, and closes the
// socket. If its node stops before the store is back, the loss is recorded only when the same client resumes from its
// cursor.
//
// A stopping node in a cluster records a raw backend's answer until the backend falls silent. The client gets the rest
// through another node, and then a loss marker. A feed without pauses looks like an endless answer, and so do the
// keep-alive messages of an unknown library. AQUIFER_WS_DRAIN_ANSWER_SECONDS bounds that wait.
//
// After a restore from a backup, or a failover to a Valkey replica that was behind, the newest messages are lost. A
// client that had received one gets a replay gap. Another may get no loss marker, and the newest commands may reach the
// backend twice or never. The node does not notice if single keys are restored into a running Valkey.
//
// A client that stops reading delays no other session, because the node frees its messages when others need the memory,
// and reads them from the transcript again.
//
// A stopping node outside a cluster does not wait for a backend's answer, unless the client returns within seconds
// through another node that uses the same Valkey.
//
// Without Valkey, a session waits three minutes for the dead node that has its transcript. Another node then starts a
// new one, which begins with a loss marker. New sessions do not wait, because the nodes know each other's sessions.
package websocket

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/websocket/internal/budget"
	"github.com/aquifer-fleet/aquifer/websocket/internal/gate"
	"github.com/aquifer-fleet/aquifer/websocket/internal/scheduler"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// The concurrent calls to the store that each gate always allows. A replay's read may return a megabyte.
const (
	minLiveCalls = 512
	minOpenings  = 16
	minClosings  = 16
	minReplays   = 2
)

// failoverTime outlasts the restart of a shared store, or the election of its new primary. That takes about 20 s in a
// Valkey Cluster, and over 30 s with Sentinel.
const failoverTime = 45 * time.Second

// Server is the handler of GET /websocket. Its sockets outlive their requests, so http.Server.Shutdown does not end them:
// call Shutdown.
type Server struct {
	cfg          Config
	shared       *session.Shared
	options      socket.Options // of client sockets
	unmarked     unmarkedSpans
	openings     *gate.Set
	handshakes   *prometheus.CounterVec
	appends      prometheus.Counter
	provenLogins sync.Map // the routes, with their login settings, whose site has named a user
	// lifetime ends when the server drains and has no client left.
	lifetime context.Context
	stop     context.CancelFunc

	mu       sync.Mutex // guards the fields below
	clients  map[*slot]struct{}
	holding  int // slots whose client has left
	atSites  int // the other slots that have a place at a route's port
	phase    phase
	graceEnd time.Time // of the shutdown
}

// slot is one client's place under the ceiling.
type slot struct {
	relay relay // nil during the handshake; guarded by Server.mu
	// holding means that the session has outlived its client. It no longer counts towards the ceiling, but the shutdown ends it.
	holding bool
	// follower means that the session ends with a draining holder.
	follower bool
	// leaveSite frees the place at a route's port, whose limit replaces the ceiling. It is nil at /websocket, and once it has been called.
	leaveSite func()
}

// relay is a session or a bridge.
type relay interface {
	Drain(status protocol.Envelope)
	Restart()
	Abort()
}

// New returns a server. It starts nothing.
func New(cfg Config) *Server {
	rateRises := cfg.ConnectRPS == 0
	var maxHoldTime time.Duration
	if cfg.HoldGrace == 0 {
		maxHoldTime = 10 * time.Minute
	}
	var outageTimeout time.Duration
	if cfg.StoreTimeout == 0 && cfg.SharedStore {
		outageTimeout = failoverTime
	}
	cfg = cfg.withDefaults()
	shardOf := cfg.Store.ShardOf
	s := &Server{cfg: cfg, clients: map[*slot]struct{}{}}
	s.lifetime, s.stop = context.WithCancel(context.Background())
	s.openings = gate.NewSet(minOpenings, cfg.HandshakeTimeout, shardOf)
	// Each direction has its own pool, because a backend may read no command until the node has read its events.
	s.options = socket.Options{MaxMessageBytes: cfg.MaxMessageBytes, PingInterval: cfg.PingInterval, Memory: budget.New(cfg.Memory)}
	upstream := s.options
	upstream.Memory = budget.New(cfg.Memory)
	s.shared = &session.Shared{
		Store: cfg.Store, CommandMemory: s.options.Memory, EventMemory: upstream.Memory,
		Scheduler: scheduler.New(scheduler.Limits{
			MaxActive: cfg.MaxUpstreams, MaxWaiting: cfg.MaxWaiting, ConnectRPS: cfg.ConnectRPS, SlowStartRPS: cfg.SlowStartRPS,
			RateRises: rateRises,
		}),
		Live:             gate.NewSet(minLiveCalls, cfg.StoreTimeout, shardOf),
		Replays:          gate.NewSet(minReplays, cfg.StoreTimeout, shardOf),
		Closings:         gate.NewSet(minClosings, cfg.StoreTimeout, shardOf),
		Dialer:           socket.Dialer{Options: upstream, DialContext: cfg.Dial, TLS: cfg.TLS, Authorities: cfg.Authorities},
		SessionContext:   cfg.SessionContext,
		Blocked:          func(err error) bool { return errors.Is(err, ErrBlocked) },
		HandshakeTimeout: cfg.HandshakeTimeout, StoreTimeout: cfg.StoreTimeout, ReconnectMax: cfg.ReconnectMax, ReadBatch: cfg.ReadBatch,
		SharedStore: cfg.SharedStore, HoldGrace: cfg.HoldGrace, MaxHeld: cfg.MaxHeld, HoldBytes: cfg.HoldBytes, HoldEntries: cfg.HoldEntries,
		MaxHoldTime: maxHoldTime, OutageTimeout: outageTimeout, Jobs: cfg.Jobs,
		DeadSocketTime: socket.DeadTime(cfg.PingInterval),
		Metrics:        session.NewMetrics(cfg.Registerer), Logger: cfg.Logger,
	}
	s.registerMetrics()
	return s
}

func (s *Server) registerMetrics() {
	auto := promauto.With(s.cfg.Registerer)
	s.handshakes = auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_websocket_handshakes_total", Help: "WebSocket handshakes of clients, by HTTP status.",
	}, []string{"status"})
	s.handshakes.WithLabelValues("101")
	s.appends = auto.NewCounter(prometheus.CounterOpts{
		Name: "aquifer_websocket_appends_total", Help: "Messages of servers and outcomes of jobs that were added to sessions.",
	})
	gauge := func(name, help string, value func(Health) int) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value(s.Health())) })
	}
	gauge("aquifer_websocket_clients", "Open client sockets.", func(h Health) int { return h.Clients })
	gauge("aquifer_websocket_upstreams", "Backend connections, open or being dialled.", func(h Health) int { return h.ActiveUpstreams })
	gauge("aquifer_websocket_waiting", "Sockets that wait for a backend connection.", func(h Health) int { return h.Waiting })
	gauge("aquifer_websocket_held", "Connections to plain WebSocket backends that stay open while their client is away.", func(h Health) int { return h.Held })
}

// Health returns the current state.
func (s *Server) Health() Health {
	stats, counts := s.shared.Scheduler.Stats(), s.shared.Metrics
	s.mu.Lock()
	defer s.mu.Unlock()
	return Health{
		Enabled: true, Draining: s.phase != serving, Clients: len(s.clients) - s.holding, ActiveUpstreams: stats.Active, Waiting: stats.Waiting,
		MaxClientConnections: s.cfg.MaxClients, MaxUpstreamConnections: s.cfg.MaxUpstreams, EffectiveMaxUpstreams: stats.EffectiveMax,
		ConnectRPS: s.cfg.ConnectRPS, SlowStartRPS: s.cfg.SlowStartRPS, CurrentRampRPS: stats.RampRPS, EffectiveConnectRPS: stats.EffectiveRPS,
		Held: s.shared.Held(), Reconnects: counts.Reconnects.Load(), Gaps: counts.Gaps.Load(), CutAnswers: counts.CutAnswers.Load(),
	}
}

// reserve takes a slot, which the caller must release. follower means that the socket may only follow a holder of this process.
func (s *Server) reserve(q request, follower bool) (*slot, *rejection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.acceptsLocked(follower) {
		return nil, drainingRejection()
	}
	c := &slot{follower: follower}
	if q.site != nil {
		c.leaveSite, q.site.Release = q.site.Release, nil
		s.atSites++
	} else if len(s.clients)-s.holding-s.atSites >= s.cfg.MaxClients {
		return nil, atCeiling("websocket_clients", "the node has its maximum of client sockets", s.cfg.MaxClients)
	}
	s.clients[c] = struct{}{}
	return c, nil
}

func (s *Server) release(c *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clients, c)
	s.leaveSite(c)
	if c.holding {
		s.holding--
	}
	s.checkStopped()
}

// vacate frees a slot's place for another client while its session continues.
func (s *Server) vacate(c *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.holding = true
	s.holding++
	s.leaveSite(c)
}

// leaveSite frees a slot's place at a route's port, if it has one. s.mu is held.
func (s *Server) leaveSite(c *slot) {
	if c.leaveSite != nil {
		c.leaveSite()
		c.leaveSite = nil
		s.atSites--
	}
}

// occupy completes a handshake. One that has raced the shutdown is closed at once.
func (s *Server) occupy(c *slot, r relay) {
	s.mu.Lock()
	c.relay = r
	p := s.phase
	s.mu.Unlock()
	switch {
	case p == aborting:
		r.Abort()
	case p != serving && !c.follower:
		r.Drain(drainingStatus(time.Second))
		r.Restart()
	}
}
