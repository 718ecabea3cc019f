package websocket

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// DialFunc opens a network connection.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// ErrBlocked, wrapped in an error of Config.Dial, ends the session instead of making it reconnect.
var ErrBlocked = errors.New("the backend's address is not allowed")

// Config configures a Server. Store and Dial are required; a zero number selects the default in its comment.
type Config struct {
	Store transcript.Store
	// SharedStore means that other servers use the same Store. A backend connection of another process then counts as lost
	// only if that process does not respond through the store.
	SharedStore bool
	// AllowUnrecorded serves the clients that send on_store_failure=relay while the Store is unavailable.
	AllowUnrecorded bool
	// Dial opens the connections to backends. Clients choose the address, so it should guard private networks.
	Dial DialFunc
	// SessionContext derives the context that Dial gets for a session. It may be nil.
	SessionContext func(ctx context.Context, sessionID string) context.Context
	// TLS configures the connections to wss:// backends. Nil trusts the system's roots.
	TLS *tls.Config
	// Authorities, if not nil, replaces the system's roots for each new connection to a backend or a peer. Only a node can set it.
	Authorities *cafile.File
	// AllowHost reports whether a backend's host name is allowed. Nil allows all.
	AllowHost func(host string) bool
	// Admit returns nil if the process has room for another socket. Nil admits all.
	Admit func() *OverloadError
	// Memory is the budget for messages of 32 KiB and more, which wait for it. They aim to take at most half. Nil means no limit.
	Memory MemoryBudget
	// Cluster routes each session to one node. It is nil for a single node, and if all nodes share their Store.
	Cluster *Cluster
	// Jobs serves the sockets with live=true. It is for nodes, and other programs leave it nil.
	Jobs Jobs

	// DefaultUpstream is the backend URL for handshakes that name none.
	DefaultUpstream string
	// DefaultUpstreamRaw means that DefaultUpstream does not speak aqueduct.v1, unless a handshake says so.
	DefaultUpstreamRaw bool
	// AllowedOrigins may use DefaultUpstream besides the server's own origin. "*" allows all.
	AllowedOrigins []string

	MaxClients   int     // client sockets; 1000
	MaxUpstreams int     // backend connections; 1000
	MaxWaiting   int     // sockets that wait for a backend connection; 1000
	ConnectRPS   float64 // backend handshakes a second; 20, and more while they stay quick
	SlowStartRPS float64 // the same at the start and after a failure; 1

	MaxMessageBytes int64 // from either side, after decompression; 1 MiB
	ReadBatch       int   // entries per read of the store; 100

	HandshakeTimeout time.Duration // 10 s
	ReconnectMax     time.Duration // the longest backoff, unless Retry-After is longer; 30 s
	PingInterval     time.Duration // 20 s
	// StoreTimeout is how long a session waits for the store. The default is 5 s, but 45 s for a SharedStore unless the
	// session can continue unrecorded.
	StoreTimeout time.Duration

	// HoldGrace (negative for none) is how long a raw backend's connection stays open without a client. The default is 60 s from
	// the client's departure or the last message, and at most 10 minutes. MaxHeld (1000) is the number of such connections, which
	// do not count towards MaxUpstreams.
	HoldGrace time.Duration
	MaxHeld   int
	// HoldBytes (8 MiB) and HoldEntries (5000) are the undelivered messages at which the server stops reading from a raw
	// backend. HoldEntries must be less than the Store retains.
	HoldBytes, HoldEntries int
	// AnswerDeadline lets Shutdown record the answers of raw backends beyond its grace. It returns the time by which all sessions
	// must have ended, and whether another server is known to take the clients. Shutdown calls it repeatedly. It may be nil.
	AnswerDeadline func() (deadline time.Time, hasPeer bool)
	// MaxAnswerWait, unless it is 0, ends that recording earlier. A feed looks like an endless answer.
	MaxAnswerWait time.Duration

	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

func (c Config) withDefaults() Config {
	c.MaxClients, c.MaxUpstreams, c.MaxWaiting = cmp.Or(c.MaxClients, 1000), cmp.Or(c.MaxUpstreams, 1000), cmp.Or(c.MaxWaiting, 1000)
	c.ConnectRPS, c.SlowStartRPS = cmp.Or(c.ConnectRPS, 20), cmp.Or(c.SlowStartRPS, 1)
	c.MaxMessageBytes, c.ReadBatch = cmp.Or(c.MaxMessageBytes, 1<<20), cmp.Or(c.ReadBatch, 100)
	c.HandshakeTimeout, c.ReconnectMax = cmp.Or(c.HandshakeTimeout, 10*time.Second), cmp.Or(c.ReconnectMax, 30*time.Second)
	c.StoreTimeout, c.PingInterval = cmp.Or(c.StoreTimeout, 5*time.Second), cmp.Or(c.PingInterval, 20*time.Second)
	c.HoldGrace, c.MaxHeld = cmp.Or(c.HoldGrace, time.Minute), cmp.Or(c.MaxHeld, 1000)
	c.HoldBytes, c.HoldEntries = cmp.Or(c.HoldBytes, 8<<20), cmp.Or(c.HoldEntries, 5000)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.AnswerDeadline == nil {
		c.AnswerDeadline = func() (time.Time, bool) { return time.Time{}, false }
	}
	return c
}

// Jobs reads and cancels the jobs that are live in sessions.
type Jobs = session.Jobs

// MemoryBudget is memory that a Server shares with the rest of its process. It is safe for concurrent use.
type MemoryBudget interface {
	// Available returns the bytes that nobody has taken. It may be negative.
	Available() int64
	// Charge takes bytes, even if they are not available, or returns them if negative.
	Charge(bytes int64)
}

// OverloadError is the limit because of which a handshake or an append is rejected with status 429.
type OverloadError struct {
	// Reason is sent as limit_reason, and Detail as the error text.
	Reason, Detail string
	Limit, Current int64
	// RetryAfter is rounded up to whole seconds, and is at least one.
	RetryAfter time.Duration
}

// Cluster is how a server reaches the node that holds a session's transcript.
type Cluster struct {
	// Owner returns that node, or nil if it is this one. After an error the handshake is rejected with status 503.
	Owner func(r *http.Request, session string) (*Peer, error)
	// Apply calls Server.ApplyHere at that node. It is for nodes, and other programs leave it nil.
	Apply func(context.Context, Change) (Applied, error)
	// Dial opens the connections to other nodes.
	Dial DialFunc
}

// Peer is another node.
type Peer struct {
	// Address is the node's base URL.
	Address string
	// Sign marks the request to the node as forwarded, so that the node serves it itself.
	Sign func(*http.Request)
}

// Health is the state of a server, as GET /health shows it.
type Health struct {
	Enabled                bool    `json:"enabled"`
	Draining               bool    `json:"draining"`
	Clients                int     `json:"clients"`
	ActiveUpstreams        int     `json:"active_upstreams"`
	Waiting                int     `json:"waiting"`
	MaxClientConnections   int     `json:"max_client_connections"`
	MaxUpstreamConnections int     `json:"max_upstream_connections"`
	EffectiveMaxUpstreams  int     `json:"effective_max_upstreams"`
	ConnectRPS             float64 `json:"connect_rps"`
	SlowStartRPS           float64 `json:"slow_start_rps"`
	CurrentRampRPS         float64 `json:"current_ramp_rps"`
	EffectiveConnectRPS    float64 `json:"effective_connect_rps"`
	// Held counts the raw backends' connections that wait for a client to return.
	Held int `json:"held"`

	// These count since the start.
	Reconnects int64 `json:"reconnects"`  // handshakes that resumed from a cursor
	Gaps       int64 `json:"gaps"`        // handshakes that got a replay gap
	CutAnswers int64 `json:"cut_answers"` // loss markers during an answer, or after a crash
}
