package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/transcripts"
	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/sessions"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/web/sockets"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

const (
	// transcriptDir is on the volume of DB_PATH (see dataPath). The job store ignores it.
	transcriptDir = "websocket"
	// transcriptTimeout limits one call to Valkey. A session repeats the call until its own timeout.
	transcriptTimeout = 2 * time.Second
	// transcriptDiskDivisor limits one transcript to an eighth of the half of AQUIFER_DB_MAX_BYTES that all may take.
	transcriptDiskDivisor = 16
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
}

// build registers the WebSocket proxy and its transcript store, if they are enabled.
func (w *socketWiring) build(context.Context) error {
	c := w.cfg.WebSocket
	if !c.Enabled {
		w.limits.answers = func(string, string, time.Time) int { return 0 }
		w.register(feature{Name: "transcripts", Routes: new(transcripts.Reader).Routes()}) // they respond with 404
		return nil
	}
	s := &sockets.Store{Gate: w.storage.gate}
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
	moves, routing := w.newSessionService(s)
	cfg.Cluster = routing
	if w.memoryLimit() > 0 {
		cfg.Memory = w.storage.gate
	}
	if w.cfg.hasUserTokens() {
		cfg.SessionContext = w.models.confineSessions(c.DefaultUpstream)
	}
	server := websocket.New(cfg)
	if moves != nil {
		w.addSessionMoves(moves, server)
	}
	w.addTranscriptRoutes(recorded, s.Disk != nil, server)
	w.limits.answers = func(host, member string, since time.Time) int { return w.answersOf(server, host, member, since) }
	w.siteSessions = w.siteSessionLimits(s, server)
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

// addTranscriptStore registers the store of transcripts, and puts it into s.
func (w *socketWiring) addTranscriptStore(s *sockets.Store) (transcript.Store, error) {
	c := w.cfg.WebSocket
	retention := transcript.Retention{MaxEntries: c.StreamMaxEvents, MaxBytes: c.StreamMaxBytes, TTL: seconds(c.StreamTTLSeconds)}
	if !w.cfg.transcriptsInValkey() {
		if share := w.dbLimit() / transcriptDiskDivisor; share > 0 {
			retention.MaxBytes = min(cmp.Or(retention.MaxBytes, share), share)
		}
		s.Disk = pebblelog.New(pebblelog.Config{
			Dir: w.dataPath(transcriptDir), FS: w.deps.FS, Retention: retention, Logger: w.deps.Logger,
			Full: func() bool { return s.CheckDisk() != nil },
		})
		checkpoint := func(ctx context.Context, dir string) error {
			return s.Disk.Checkpoint(ctx, w.deps.FS.PathJoin(dir, backup.Transcripts))
		}
		w.register(feature{Name: "transcript store", Run: s.Disk.Run, Usage: s.Disk.Usage, Backup: checkpoint})
		return s.Disk, nil
	}
	conn, err := link.New(link.Config{
		Target: w.valkeyTarget(w.cfg.Valkey.URL), Timeout: transcriptTimeout, Logger: w.deps.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	s.Valkey = valkeylog.New(valkeylog.Config{
		Link: conn, Prefix: c.StreamPrefix, Retention: retention, Shards: c.ReaderShards, Logger: w.deps.Logger,
		Keys: strings.Join(w.cfg.Replication.Keys, ","),
	})
	distance := &sockets.Distance{HasSite: w.hasReplayRoute, Region: w.cfg.Regions.Self, Logger: w.deps.Logger}
	distance.Ping = func(ctx context.Context) error {
		_, err := link.Do(ctx, conn, link.FirstToRespond)
		return err
	}
	w.register(feature{Name: "transcript store", Diagnose: distance.Diagnose, Run: func(ctx context.Context) error {
		defer conn.Close()
		var measuring sync.WaitGroup
		defer measuring.Wait()
		measuring.Go(func() { distance.Run(ctx) })
		return s.Valkey.Run(ctx)
	}})
	return s.Valkey, nil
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
func (w *socketWiring) siteSessionLimits(s *sockets.Store, server *websocket.Server) *sitesession.Limits {
	var warnings ratelog.Limiter
	timeout := seconds(w.cfg.WebSocket.StoreRetrySeconds)
	ledger := &sitesession.Ledger{
		Quota: func() int64 {
			ctx, cancel := context.WithTimeout(w.transport.attempts, timeout)
			defer cancel()
			return s.VisitorQuota(ctx, 1+len(w.peers.otherMembers().PeerIDs()))
		},
		Delete: func(session string) {
			ctx, cancel := context.WithTimeout(w.transport.attempts, timeout)
			defer cancel()
			found, _ := server.DeleteTranscript(ctx, transcript.KeyOf(session)) // after an error it expires
			if !found {
				return
			}
			if _, ok := warnings.Allow(time.Minute); ok {
				w.deps.Logger.Warn("deleted the oldest websocket transcripts of a visitor who has a quarter of their room")
			}
		},
	}
	inMemory := cmp.Or(w.memoryLimit()/siteMessageDivisor, siteMessageBytes)
	return &sitesession.Limits{MaxMessageBytes: max(w.cfg.WebSocket.MaxMessageBytes, min(siteMessageBytes, inMemory)), Transcripts: ledger}
}

// newSessionService returns the service that finds and moves transcripts. It is nil if no other store can have any.
func (w *socketWiring) newSessionService(s *sockets.Store) (*sessions.Service, *websocket.Cluster) {
	if w.peers.failover == nil && (s.Disk == nil || w.peers.cluster == nil) {
		return nil, nil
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
	} else {
		c.Finder = s.Valkey.Finder()
		c.Catalog = s.Valkey
		c.Enroll = s.Valkey.Enroll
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
	return service, &websocket.Cluster{Owner: service.Owner, Apply: service.Apply, Dial: dial}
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
		if moves == nil || s.Disk == nil {
			return func() { <-closed }
		}
		w.checkTranscripts = func() {
			select {
			case <-closed:
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), census.InventoryTimeout)
				defer cancel()
				w.transcriptsUntil.Store(s.LastExpiry(ctx, census.TTL))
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
