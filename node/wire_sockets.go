package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/transcripts"
	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/sessions"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/transcriptcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/web/sockets"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	// maxDefaultSessions is the most client sockets unless AQUIFER_WS_MAX_CLIENT_CONNECTIONS is set.
	maxDefaultSessions = 10_000
	// siteMessageBytes is twice what the usual WebSocket servers accept. The node holds a message whole, so it may take at most
	// the part of the memory that siteMessageDivisor gives it.
	siteMessageBytes, siteMessageDivisor = 32 << 20, 16
	// lastTranscriptsTime is how long a shutdown whose time for work has ended still hands off the transcripts of its last sessions.
	lastTranscriptsTime = 2 * time.Second
)

// socketParts holds what other subjects need of the WebSocket sessions.
type socketParts struct {
	siteSessions *sitesession.Limits // nil without WebSockets
	// transcriptsUntil is when the transcripts that a shutdown has left on the disk expire, in Unix ms.
	transcriptsUntil atomic.Int64
	// checkTranscripts sets transcriptsUntil while their store is open. It is nil if there can be none.
	checkTranscripts func()
	transcripts      *sockets.Store         // nil without WebSockets
	copies           *transcriptcopy.Copies // nil unless they have copies at a holder
	sessions         erasure.Sessions
}

// usesDisk reports whether the node may have transcripts on its disk.
func (p *socketParts) usesDisk() bool {
	return p.transcripts != nil && (p.transcripts.Disk != nil || p.transcripts.Migration.Active())
}

type socketWiring struct {
	*env
	*socketParts
	storage   *storageParts
	transport *transportParts
	limits    *limitParts
	models    *modelParts
	jobs      *jobParts
	peers     *peerParts
	calls     *lifecycle.Calls
	embedded  http.Handler
}

// build registers the WebSocket proxy and its transcript store, if they are enabled.
func (w *socketWiring) build(ctx context.Context) error {
	c := w.cfg.WebSocket
	if !c.Enabled {
		w.limits.answers = func(string, string, time.Time) int { return 0 }
		w.register(feature{Name: "transcripts", Routes: new(transcripts.Reader).Routes()}) // they respond with 404
		w.addTranscriptCopies(nil)
		return nil
	}
	s := &sockets.Store{NodeID: w.cfg.memberID(), Gate: w.storage.gate, MaxBytes: max(w.dbLimit(), 0), Space: w.diskSpace}
	w.transcripts = s
	recorded, err := w.addTranscriptStore(s)
	if err != nil {
		return err
	}
	cfg := websocket.Config{
		Store: recorded, Dial: sockets.GuardedDial(w.transport.egress), Authorities: w.authorities.system, Admit: s.Admit,
		AllowHost:       w.cfg.jobRules().AllowsHost,
		DefaultUpstream: c.DefaultUpstream, AllowedOrigins: c.AllowedOrigins, AllowUnrecorded: c.AllowUnrecorded,
		MaxClients:   max(c.MaxClientConnections, min(w.portSockets(), maxDefaultSessions)),
		MaxUpstreams: c.MaxUpstreamConnections, MaxWaiting: c.MaxWaitingConnections,
		ConnectRPS: w.cfg.connectRate(), SlowStartRPS: c.SlowStartRPS, MaxMessageBytes: c.MaxMessageBytes, ReadBatch: c.ReadBatch,
		HandshakeTimeout: seconds(c.HandshakeTimeoutSeconds), ReconnectMax: seconds(c.ReconnectMaxSeconds),
		StoreTimeout: w.cfg.storeTimeout(), PingInterval: seconds(c.PingIntervalSeconds),
		DefaultUpstreamRaw: c.DefaultUpstreamProtocol == protocol.UpstreamRaw, SharedStore: s.Disk == nil,
		AnswerDeadline: w.answerDeadline, HoldGrace: w.cfg.holdGrace(), HoldBytes: c.HoldMaxBytes,
		HoldEntries: max(c.StreamMaxEvents/2, 1), // leaves room for commands, and for messages that a dead socket has swallowed
		Logger:      w.deps.Logger, Registerer: w.deps.Registry,
	}
	cfg.MaxHeld, cfg.MaxAnswerWait = w.cfg.maxHeld(cfg.MaxClients), seconds(c.DrainAnswerSeconds)
	moves, routing, err := w.newSessionService(ctx, s)
	if err != nil {
		return err
	}
	cfg.Cluster, cfg.Jobs = routing, w.newLiveReader()
	if w.memoryLimit() > 0 {
		cfg.Memory = w.storage.gate
	}
	if w.cfg.hasUserTokens() {
		cfg.SessionContext = w.models.confineSessions(c.DefaultUpstream)
	}
	server := websocket.New(cfg)
	w.addTranscriptCopies(moves)
	if moves != nil {
		w.addSessionMoves(moves, server)
	}
	w.sessions = erasure.Sessions{Catalog: recorded, Delete: server.DeleteTranscript, Copies: w.copiesToErase}
	w.addTranscriptRoutes(recorded, s.Disk != nil, server)
	w.limits.answers = func(host, member string, since time.Time) int { return w.answersOf(server, host, member, since) }
	w.siteSessions = w.siteSessionLimits()
	w.register(feature{
		Name:      "websocket",
		Configure: func(c *api.Config) { c.WebSocket, c.CheckSession = server, w.checkSession },
		Health:    func(h *api.Health) { h.WebSocket = new(server.Health()) },
		Measure: func(r *load.Readings) {
			r.Sessions = load.Usage{Used: int64(server.Health().Clients), Limit: int64(cfg.MaxClients)}
		},
		Drain: w.drainSessions(server, moves, s),
	})
	return nil
}

func (w *socketWiring) hasReplayRoute() bool {
	for _, route := range w.via.Load().Routes() {
		if route.Replay {
			return true
		}
	}
	return false
}

// siteSessionLimits returns the limits of the sessions of routes with replay.
func (w *socketWiring) siteSessionLimits() *sitesession.Limits {
	inMemory := cmp.Or(w.memoryLimit()/siteMessageDivisor, siteMessageBytes)
	return &sitesession.Limits{MaxMessageBytes: max(w.cfg.WebSocket.MaxMessageBytes, min(siteMessageBytes, inMemory))}
}

// newSessionService returns the service that finds and moves transcripts. It is nil if no other store can have any.
func (w *socketWiring) newSessionService(
	ctx context.Context, s *sockets.Store,
) (*sessions.Service, *websocket.Cluster, error) {
	if w.peers.failover == nil && w.peers.cluster == nil {
		return nil, nil, nil
	}
	c := sessions.Config{
		NodeID: w.cfg.memberID(), Region: w.cfg.Regions.Self, Members: sessions.Alone{}, Regions: sessions.Alone{},
		RestartTime: seconds(w.cfg.Cluster.PruneTTLSeconds), Logger: w.deps.Logger,
	}
	if s.Disk != nil {
		c.Store = s.Disk.Mover()
		c.Finder = c.Store
		c.Catalog = s.Disk
		c.Disk = s.Room
		c.Moves = len(w.cfg.Cluster.PeerSecret) > 0
		c.Copies, c.Records = w.copies, w.storage.pairs
		if local, ok := w.storage.local.(identified); ok {
			var err error
			if c.DiskID, err = local.Identity(ctx); err != nil {
				return nil, nil, fmt.Errorf("read store identity: %w", err)
			}
		}
	} else {
		c.Finder = s.Valkey.Finder()
		c.Catalog = s.Valkey
		c.Enroll = s.Valkey.Enroll
		c.OnDisks, c.Migrating = w.othersWithDisks, s.Migration.Active
	}
	if s.Migration != nil {
		c.Finder = s.Migration.Finder()
	}
	var dial websocket.DialFunc
	if w.peers.failover != nil {
		c.Regions = sessions.OtherRegions{
			Router: w.peers.regions, Failover: w.peers.failover, Moves: w.peers.regionMoves, Signer: w.peers.regionSigner,
			TTL: seconds(w.cfg.WebSocket.StreamTTLSeconds),
		}
		dial = w.peers.regionClient.Dial
	}
	if w.peers.cluster != nil {
		c.Members, dial = w.peers.cluster, w.peers.cluster.DialPeer
	}
	service := sessions.New(c)
	if w.peers.failover != nil && s.Disk != nil {
		w.peers.failover.Transcripts = service.DrainProgress
	}
	return service, &websocket.Cluster{Owner: service.Owner, Apply: service.Apply, Dial: dial}, nil
}

// addSessionMoves registers the service.
func (w *socketWiring) addSessionMoves(service *sessions.Service, server *websocket.Server) {
	service.ApplyHere = server.ApplyHere
	grace := seconds(w.cfg.WebSocket.DrainGraceSeconds)
	endSessions := func(ctx context.Context) {
		server.RestartSessions(ctx, grace, time.Now().Add(lifecycle.ExtendedCallTime))
	}
	w.register(feature{
		Name: "transcript moves", Routes: service.Routes(), Run: func(ctx context.Context) error { return service.Run(ctx, endSessions) },
	})
}

// drainSessions returns the hook that ends the sessions at a shutdown, and hands off their transcripts unless moves is nil.
func (w *socketWiring) drainSessions(server *websocket.Server, moves *sessions.Service, s *sockets.Store) func(context.Context) func() {
	return func(ctx context.Context) func() {
		deadline, _ := ctx.Deadline()
		closed := server.Shutdown(sockets.ShutdownTimes(seconds(w.cfg.WebSocket.DrainGraceSeconds), max(time.Until(deadline), 0)))
		if s.Migration.Active() {
			w.transcriptsUntil.Store(math.MaxInt64)
		}
		if moves == nil || s.Disk == nil {
			return func() { <-closed }
		}
		w.checkTranscripts = func() {
			select {
			case <-closed:
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), census.InventoryTimeout)
				defer cancel()
				w.transcriptsUntil.Store(sockets.LastExpiry(ctx, s.Disk, max(s.Disk.TTL(), census.TTL)))
			default:
				w.transcriptsUntil.Store(math.MaxInt64)
			}
		}
		return moves.HandOff(ctx, closed, min(lastTranscriptsTime, w.cfg.ShutdownTimeout()/10), w.checkTranscripts)
	}
}

// answerDeadline gives the answers of raw backends as much time as the shutdown gives to calls.
func (w *socketWiring) answerDeadline() (deadline time.Time, hasPeer bool) {
	if end := w.calls.Deadline.Load(); end != nil && w.storage.superseded.Err() == nil {
		deadline = *end
	}
	return deadline, w.peers.cluster != nil && w.peers.cluster.HasAvailablePeer()
}

// answersOf implements limitParts.answers. A pause waits for an answer at most as long as a stopping node does.
func (w *socketWiring) answersOf(server *websocket.Server, host, member string, since time.Time) (n int) {
	limit := lifecycle.ExtendedCallTime
	if w.cfg.hasShutdownTimeout() {
		limit = w.cfg.ShutdownTimeout()
	}
	if time.Since(since) >= min(limit, cmp.Or(seconds(w.cfg.WebSocket.DrainAnswerSeconds), limit)) {
		return 0
	}
	routes := w.currentRoutes()
	for _, a := range server.AnswersSince(since) {
		route := routes[a.Route]
		switch {
		case route == nil && job.HostOf(a.Host) == host:
			n++
		case route != nil && (job.Lane{Target: route.Target()}).Host() == host && (member == "" || route.ShowsAs(member, a.Backend)):
			n++
		}
	}
	return n
}
