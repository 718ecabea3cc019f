package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/backup"
	"github.com/aquifer-fleet/aquifer/internal/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/sessions"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/pebblelog"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/valkeylog"
)

const (
	// transcriptDir is on the volume of DB_PATH (see dataPath). The job store ignores it.
	transcriptDir = "websocket"
	// transcriptTimeout limits one call to Valkey. A session repeats the call until AQUIFER_WS_STORE_RETRY_SECONDS have passed.
	transcriptTimeout = 2 * time.Second
	// transcriptDiskDivisor limits one transcript to an eighth of the half of AQUIFER_DB_MAX_BYTES that all may take.
	transcriptDiskDivisor = 16
	// maxDefaultSessions is the most client sockets unless AQUIFER_WS_MAX_CLIENT_CONNECTIONS is set.
	maxDefaultSessions = 10_000
	// socketCloseTimeout is how long sockets have for their closing handshakes in a shutdown of the default length.
	socketCloseTimeout = 3 * time.Second
)

// addWebSockets registers the WebSocket proxy and its transcript store, if they are enabled.
func (n *Node) addWebSockets(p *parts) error {
	c := n.cfg.WebSocket
	if !c.Enabled {
		n.addTranscriptRoutes(p, transcriptStore{}, nil)
		return nil
	}
	transcripts, err := n.newTranscriptStore(p.gate)
	if err != nil {
		return err
	}
	cfg := websocket.Config{
		Store: transcripts.store, Dial: guardedDial(p.egress), Admit: func() *websocket.Overload { return admitSocket(p.gate, transcripts.disk) },
		AllowHost:       n.cfg.jobRules().AllowsHost,
		DefaultUpstream: c.DefaultUpstream, AllowedOrigins: c.AllowedOrigins, AllowUnrecorded: c.AllowUnrecorded,
		MaxClients:   max(c.MaxClientConnections, min(n.portSockets(), maxDefaultSessions)),
		MaxUpstreams: c.MaxUpstreamConnections, MaxWaiting: c.MaxWaitingConnections,
		ConnectRPS: n.cfg.connectRate(), SlowStartRPS: c.SlowStartRPS, MaxMessageBytes: c.MaxMessageBytes, ReadBatch: c.ReadBatch,
		HandshakeTimeout: seconds(c.HandshakeTimeoutSeconds), ReconnectMax: seconds(c.ReconnectMaxSeconds),
		StoreTimeout: seconds(c.StoreRetrySeconds), PingInterval: seconds(c.PingIntervalSeconds),
		DefaultUpstreamRaw: c.DefaultUpstreamProtocol == protocol.UpstreamRaw, SharedStore: transcripts.disk == nil,
		AnswerDeadline: p.answerDeadline, HoldGrace: n.cfg.holdGrace(), HoldBytes: c.HoldMaxBytes,
		HoldEntries: max(c.StreamMaxEvents/2, 1), // leaves room for commands, and for messages that a dead socket has swallowed
		Logger:      n.deps.Logger, Registerer: n.deps.Registry,
	}
	cfg.MaxHeld, cfg.MaxAnswerWait = n.cfg.maxHeld(cfg.MaxClients), seconds(c.DrainAnswerSeconds)
	moves, routing := n.newSessionService(p, transcripts.disk)
	cfg.Cluster = routing
	if n.MemoryLimit() > 0 {
		cfg.Memory = p.gate
	}
	if n.cfg.hasUserTokens() {
		cfg.SessionContext = p.confineSession
	}
	server := websocket.New(cfg)
	if moves != nil {
		n.addSessionMoves(p, moves, server)
	}
	n.addTranscriptRoutes(p, transcripts, server)
	p.siteSessions = n.siteSessionLimits(p, transcripts, server)
	p.register(feature{
		name:      "websocket",
		configure: func(c *api.Config) { c.WebSocket = server },
		health:    func(h *api.Health) { h.WebSocket = new(server.Health()) },
		measure: func(r *load.Readings) {
			r.Sessions = load.Usage{Used: int64(server.Health().Clients), Limit: int64(cfg.MaxClients)}
		},
		usage:  transcripts.usage,
		backup: transcripts.backup,
		run:    transcripts.run,
		drain:  n.drainSessions(p, server, moves, transcripts),
	})
	return nil
}

// drainSessions returns the hook that ends the sessions at a shutdown, and hands off their transcripts unless moves is nil.
func (n *Node) drainSessions(p *parts, server *websocket.Server, moves *sessions.Service, transcripts transcriptStore) func(context.Context) func() {
	return func(ctx context.Context) func() {
		deadline, _ := ctx.Deadline()
		closed := server.Shutdown(socketShutdownTimes(seconds(n.cfg.WebSocket.DrainGraceSeconds), max(time.Until(deadline), 0)))
		if moves == nil {
			return func() { <-closed }
		}
		p.checkTranscripts = func() { p.transcriptsUntil.Store(transcriptsUntil(ctx, transcripts.disk, closed)) }
		return n.handOffTranscripts(ctx, moves, closed, p.checkTranscripts)
	}
}

// holdGrace returns websocket.Config.HoldGrace, which is 0 unless the environment or the program has set WebSocket.HoldSeconds.
func (c *Config) holdGrace() time.Duration {
	const defaultSeconds = 60
	if !c.holdSet && c.WebSocket.HoldSeconds == defaultSeconds {
		return 0
	}
	return cmp.Or(seconds(c.WebSocket.HoldSeconds), -1)
}

// hasHoldLimit reports whether the environment or the program has set WebSocket.HoldMaxSessions.
func (c *Config) hasHoldLimit() bool {
	const defaultSessions = 1000
	return c.holdLimitSet || c.WebSocket.HoldMaxSessions != defaultSessions
}

// maxHeld allows a hold for every client by default, because a restart of the front door disconnects all at once.
func (c *Config) maxHeld(clients int) int {
	if c.hasHoldLimit() {
		return c.WebSocket.HoldMaxSessions
	}
	return max(c.WebSocket.HoldMaxSessions, clients)
}

// answerDeadline gives the answers of raw backends as much time as the shutdown gives to calls.
func (p *parts) answerDeadline() (deadline time.Time, hasPeer bool) {
	if end := p.callDeadline.Load(); end != nil && p.superseded.Err() == nil {
		deadline = *end
	}
	return deadline, p.cluster != nil && p.cluster.HasAvailablePeer()
}

// socketShutdownTimes divides the time left of a shutdown. A session that is cut loses the events that a slow or distant store has
// not yet recorded, so a long shutdown gives a tenth of its time to closing.
func socketShutdownTimes(wantGrace, left time.Duration) (grace, closeTimeout time.Duration) {
	least := min(socketCloseTimeout, left/2)
	grace = min(wantGrace, left-least)
	return grace, min(max(least, left/10), left-grace)
}

// routeSocketMemory charges the buffers of routes' WebSockets to the budget for bodies. It is nil without a memory limit.
func (n *Node) routeSocketMemory(gate *admit.Gate) *httpcopy.SocketMemory {
	if n.MemoryLimit() == 0 {
		return nil
	}
	return &httpcopy.SocketMemory{Budget: gate}
}

// transcriptStore is a transcript store with its feature hooks.
type transcriptStore struct {
	store  transcript.Store
	run    func(context.Context) error
	usage  func() (disk, memory int64)                 // nil with Valkey
	backup func(ctx context.Context, dir string) error // nil with Valkey
	disk   *pebblelog.Store                            // nil with Valkey
	valkey *valkeylog.Store                            // nil with Pebble
}

func (n *Node) newTranscriptStore(gate *admit.Gate) (transcriptStore, error) {
	c := n.cfg.WebSocket
	retention := transcript.Retention{MaxEntries: c.StreamMaxEvents, MaxBytes: c.StreamMaxBytes, TTL: seconds(c.StreamTTLSeconds)}
	if !n.cfg.transcriptsInValkey() {
		if share := n.dbLimit() / transcriptDiskDivisor; share > 0 {
			retention.MaxBytes = min(cmp.Or(retention.MaxBytes, share), share)
		}
		var s *pebblelog.Store
		s = pebblelog.New(pebblelog.Config{
			Dir: n.dataPath(transcriptDir), FS: n.deps.FS, Retention: retention, Logger: n.deps.Logger,
			Full: func() bool { return checkTranscriptDisk(gate, s) != nil },
		})
		checkpoint := func(ctx context.Context, dir string) error {
			return s.Checkpoint(ctx, n.deps.FS.PathJoin(dir, backup.Transcripts))
		}
		return transcriptStore{store: s, run: s.Run, usage: s.Usage, backup: checkpoint, disk: s}, nil
	}
	conn, err := link.New(link.Config{
		Target: n.cfg.Valkey.target(n.cfg.Valkey.URL), Timeout: transcriptTimeout, Logger: n.deps.Logger,
	})
	if err != nil {
		return transcriptStore{}, fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	s := valkeylog.New(valkeylog.Config{
		Link: conn, Prefix: c.StreamPrefix, Retention: retention, Shards: c.ReaderShards, Logger: n.deps.Logger,
		Keys: strings.Join(n.cfg.Replication.Keys, ","),
	})
	return transcriptStore{store: s, valkey: s, run: func(ctx context.Context) error {
		defer conn.Close()
		return s.Run(ctx)
	}}, nil
}

// transcriptsInValkey reports whether the node keeps transcripts in Valkey rather than on its disk.
func (c *Config) transcriptsInValkey() bool {
	_, err := c.Valkey.problem()
	return c.WebSocket.Enabled && (c.WebSocket.Store == "valkey" || c.WebSocket.Store == "auto" && c.Valkey.URL != "" && err == nil)
}

// guardedDial dials through the egress guard. A session does not retry an address that the guard blocks.
func guardedDial(client *egress.Client) websocket.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := client.Dial(ctx, network, address)
		if _, blocked := errors.AsType[*egress.BlockedError](err); blocked {
			return nil, fmt.Errorf("%w: %w", websocket.ErrBlocked, err)
		}
		return conn, err
	}
}

// admitSocket rejects a socket while the node is over its memory limit, or over its disk limit if transcripts are on disk.
func admitSocket(gate *admit.Gate, disk *pebblelog.Store) *websocket.Overload {
	e := gate.CheckMemory()
	if e == nil && disk != nil {
		e = checkTranscriptDisk(gate, disk)
	}
	if e == nil {
		return nil
	}
	return &websocket.Overload{
		Reason: e.Limit.Reason, Detail: e.Detail, Limit: e.Limit.Limit, Current: e.Limit.Current, RetryAfter: gate.RetryAfter(),
	}
}

// checkTranscriptDisk returns an error while the node is over its disk limit or transcripts take more than half of that limit.
// The other half is left for jobs.
func checkTranscriptDisk(gate *admit.Gate, disk *pebblelog.Store) *fault.Error {
	used, _ := disk.Usage()
	if share := gate.View().DBMaxBytes / 2; share > 0 && used > share {
		return &fault.Error{
			Kind: fault.Overloaded, Detail: "WebSocket transcripts take more than half of AQUIFER_DB_MAX_BYTES",
			Limit: &fault.Limit{Reason: "db_size", Limit: share, Current: used},
		}
	}
	return gate.CheckDisk()
}
