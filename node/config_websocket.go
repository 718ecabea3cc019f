package node

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// WebSocketConfig configures GET /websocket.
type WebSocketConfig struct {
	Enabled         bool     `section:"WebSocket" env:"AQUIFER_WS_ENABLED" envDefault:"true" doc:"Serves GET /websocket, see docs/guides/websockets.md; false makes it respond with 404."`
	DefaultUpstream string   `env:"AQUIFER_WS_DEFAULT_UPSTREAM" unit:"URL" secret:"url" doc:"ws:// or wss:// backend for handshakes without X-Aqueduct-Upstream-URL, which browsers cannot set."`
	AllowedOrigins  []string `env:"AQUIFER_WS_ALLOWED_ORIGINS" unit:"origins" doc:"Comma list of origins, such as https://app.example.com, that may use the default backend besides the node's own; * allows all."`

	Store             string `env:"AQUIFER_WS_STORE" envDefault:"auto" oneof:"auto,valkey,pebble" doc:"Where transcripts are kept; auto is valkey if AQUIFER_VALKEY_URL is set, else pebble, in DB_PATH/websocket."`
	StoreRetrySeconds int    `env:"AQUIFER_WS_STORE_RETRY_SECONDS" envDefault:"5" unit:"s" min:"1" max:"3600" doc:"How long a session waits for a failing store before it is closed with 1013."`
	StreamPrefix      string `env:"AQUIFER_WS_STREAM_PREFIX" envDefault:"aqueduct:ws:" doc:"valkey: prefix of the transcripts' keys."`
	StreamMaxEvents   int    `env:"AQUIFER_WS_STREAM_MAX_EVENTS" envDefault:"10000" unit:"entries" min:"1" max:"10000000" doc:"Entries that a transcript keeps at least; older ones are trimmed."`
	StreamTTLSeconds  int    `env:"AQUIFER_WS_STREAM_TTL_SECONDS" envDefault:"86400" unit:"s" min:"1" max:"31536000" doc:"How long a transcript is kept after its last entry."`
	ReadBatch         int    `env:"AQUIFER_WS_READ_BATCH" envDefault:"100" unit:"entries" min:"1" max:"10000" doc:"Entries in one read of a replay."`
	ReadBlockMS       int    `env:"AQUIFER_WS_READ_BLOCK_MS" envDefault:"1000" unit:"ms" min:"0" max:"3600000" doc:"Accepted for compatibility and without effect: no read blocks or polls."`
	ReaderShards      int    `env:"AQUIFER_WS_READER_SHARDS" envDefault:"8" min:"1" max:"256" doc:"valkey: pub/sub connections that all sessions share."`

	MaxMessageBytes         int64 `env:"AQUIFER_WS_MAX_MESSAGE_BYTES" envDefault:"1048576" unit:"bytes" min:"1" max:"268435456" doc:"Largest message from a client or a backend, after decompression."`
	HandshakeTimeoutSeconds int   `env:"AQUIFER_WS_HANDSHAKE_TIMEOUT_SECONDS" envDefault:"10" unit:"s" min:"1" max:"3600" doc:"Timeout of a handshake with a backend, and of the store's part in a client's handshake."`
	PingIntervalSeconds     int   `env:"AQUIFER_WS_PING_INTERVAL_SECONDS" envDefault:"20" unit:"s" min:"1" max:"3600" doc:"Time between pings to clients and backends; two missed pongs end a connection."`
	ReconnectMaxSeconds     int   `env:"AQUIFER_WS_RECONNECT_MAX_SECONDS" envDefault:"30" unit:"s" min:"1" max:"86400" doc:"Longest backoff between attempts to reach a backend, unless its Retry-After is longer."`
	DrainGraceSeconds       int   `env:"AQUIFER_WS_DRAIN_GRACE_SECONDS" envDefault:"5" unit:"s" min:"0" max:"3600" doc:"Time between server_draining and close code 1012; shortened to fit into AQUIFER_SHUTDOWN_TIMEOUT_SECONDS."`

	MaxClientConnections   int     `env:"AQUIFER_WS_MAX_CLIENT_CONNECTIONS" envDefault:"1000" min:"1" max:"10000000" doc:"Client sockets above which handshakes get 429."`
	MaxUpstreamConnections int     `env:"AQUIFER_WS_MAX_UPSTREAM_CONNECTIONS" envDefault:"1000" min:"1" max:"10000000" doc:"Backend connections above which sockets wait; a backend can lower it."`
	MaxWaitingConnections  int     `env:"AQUIFER_WS_MAX_WAITING_CONNECTIONS" envDefault:"1000" min:"1" max:"10000000" doc:"Waiting sockets above which handshakes get 429."`
	ConnectRPS             float64 `env:"AQUIFER_WS_CONNECT_RPS" envDefault:"20" unit:"handshakes/s" min:"0.001" max:"1000000000" doc:"Highest rate of handshakes with backends; a backend can lower it."`
	SlowStartRPS           float64 `env:"AQUIFER_WS_SLOW_START_RPS" envDefault:"1" unit:"handshakes/s" min:"0.001" max:"1000000000" doc:"That rate at the start and after a failed handshake; each successful one doubles it."`
}

// transcriptsInValkey reports whether the node keeps transcripts in Valkey rather than on its disk.
func (c *Config) transcriptsInValkey() bool {
	return c.WebSocket.Enabled && (c.WebSocket.Store == "valkey" || c.WebSocket.Store == "auto" && c.Valkey.URL != "" && c.valkeyProblem() == nil)
}

// valkeyProblem returns what is wrong with the Valkey URL or its CA file, or nil.
func (c *Config) valkeyProblem() *Problem {
	if err := link.Check(c.Valkey.URL); err != nil {
		return &Problem{Name: "AQUIFER_VALKEY_URL", Err: err}
	}
	if err := (link.Target{URL: c.Valkey.URL, CAFile: c.Valkey.CAFile}).Check(); err != nil {
		return &Problem{Name: "AQUIFER_VALKEY_CA_FILE", Err: err}
	}
	return nil
}

// valkeyRequired reports whether another feature uses the Valkey settings, and reports their problems.
func (c *Config) valkeyRequired() bool {
	return c.shares() || c.Cluster.Enabled && c.Cluster.Provider == providerValkey && c.Cluster.ValkeyURL == c.Valkey.URL
}

// webSocketWarnings reports Valkey settings that the store "auto" cannot use. They are no error, because v0.1.0
// started with them.
func (c *Config) webSocketWarnings() []Warning {
	if !c.WebSocket.Enabled || c.WebSocket.Store != "auto" || c.Valkey.URL == "" || c.valkeyRequired() {
		return nil
	}
	if p := c.valkeyProblem(); p != nil {
		return []Warning{{Name: p.Name, Text: fmt.Sprintf("%v; WebSocket transcripts are kept on disk instead", p.Err)}}
	}
	return nil
}

// webSocketProblems lists what is wrong with the WebSocket settings beyond their ranges.
func (c *Config) webSocketProblems() (list []Problem) {
	ws := c.WebSocket
	if ws.DefaultUpstream != "" {
		const name = "AQUIFER_WS_DEFAULT_UPSTREAM"
		if u, err := websocket.ParseUpstream(ws.DefaultUpstream); err != nil {
			list = append(list, Problem{Name: name, Err: fmt.Errorf("the backend %w", err)})
		} else if !allowsBackend(c.AllowedURLDomains, u.Hostname()) {
			list = append(list, Problem{Name: name, Rule: "on a host of AQUIFER_ALLOWED_URL_DOMAINS", Value: shownURL(ws.DefaultUpstream)})
		}
	}
	list = append(list, originProblems("AQUIFER_WS_ALLOWED_ORIGINS", ws.AllowedOrigins)...)
	if !c.transcriptsInValkey() {
		return list
	}
	if c.Valkey.URL == "" {
		return append(list, Problem{Name: "AQUIFER_WS_STORE", Rule: "auto or pebble as long as AQUIFER_VALKEY_URL is not set", Value: ws.Store})
	}
	if p := c.valkeyProblem(); p != nil && !c.valkeyRequired() {
		return append(list, *p)
	}
	return list
}
